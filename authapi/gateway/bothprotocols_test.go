package gateway_test

import (
	"testing"

	"sluice/authapi/apitest"
)

func TestOverHTTP2(t *testing.T) {
	apitest.OverHTTP2(t,
		// Endings and bills.
		TestEndings, TestEndings_AreNotSilent, TestEndings_PayOnlyForBytesThatArrive, TestEndings_AcrossTheEndOfAPeriod,
		TestBilling_FindsTheCost, TestBilling_ClientThatHangsUpPays, TestBilling_ClientThatLeavesBeforeTheHeaderPays, TestCrossing,
		TestCutoffs_NameTheirSetting, TestIncludeUsage, TestIncludeUsage_HidesOnlyTheUsage,
		// Uploads and downloads.
		TestGateway_StreamsBothWays, TestGateway_FirstBytesBeforeTheLast, TestGateway_BodyLimit, TestGateway_HeadAndEmpty,
		TestGateway_ClientGoesAway, TestExchange_ClientLeaves, TestExchange_BothWaysAtOnce, TestExchange_SteadyUploadBesideAResponse,
		TestExchange_EarlyResponse, TestExchange_SlowUpstreamIsNotTheClientsFault, TestExchange_NobodyReads, TestExchange_LongSilence,
		TestExchange_ResponseLimit, TestExchange_Continue, TestUploads_SlowOneMakesRoomFirst, TestUploads_ThatAreReadAheadCountForMaxRequests,
		TestRelay_HoldsNoPieceBack, TestHeaders_OfAResponse,
		// Streams and revocation.
		TestExchange_EventStream, TestEvents_EndWithAccess, TestEvents_OutlastTheirToken, TestEvents_RoutesChange, TestEvents_Shutdown,
		TestEvents_KeepServing, TestEvents_MakeRoom, TestDownloads_MakeRoom, TestDownloads_EndOnlyWithAccess,
		TestSubscriptions_EndLikeAGet, TestSubscriptions_HeaderLowersNoBill,
	)
}
