package wire

const WireVersion = wireVersion
