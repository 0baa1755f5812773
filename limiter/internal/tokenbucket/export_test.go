package tokenbucket

var Count = count
