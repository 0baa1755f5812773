package systemtest

// sharesStayLost is the variable for tests in which an operator restores lost shares.
const sharesStayLost = "SLUICE_RESTORE_SHARES_AFTER=0s"
