package clock

const CopyStride = copyStride
