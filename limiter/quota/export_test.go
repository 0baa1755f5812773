package quota

// EndOfSafeguards is the bit after the last safeguard.
const EndOfSafeguards = endOfSafeguards
