package adminapi

// TestMail makes the answering node send a test message.
var TestMail = post[MailTest, MailTested]("/v1/mail/test", Operate)

// MailTest names the recipient of a test message.
type MailTest struct {
	Address string `json:"address"`
}

// MailTested is the result of a test message.
type MailTested struct {
	Server string `json:"server"` // host and port
	Reply  string `json:"reply"`  // with which the server has accepted the message; "" if it has not
	Error  string `json:"error"`  // the step that has failed, and the server's reply; "" if none has
}
