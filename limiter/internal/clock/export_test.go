package clock

const MarkStride = markStride
