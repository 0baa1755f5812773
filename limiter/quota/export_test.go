package quota

// EndOfSafeguards is the number after the last safeguard.
const EndOfSafeguards = endOfSafeguards
