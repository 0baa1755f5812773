package clock

const MarkStride = copyStride
