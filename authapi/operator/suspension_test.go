package operator_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

func TestSuspension_OutlastsAnImport(t *testing.T) {
	t.Parallel()
	from := apitest.StartAccounts(t, nil)
	p := from.Register()
	secret := apitest.SecretOf(from.CreateKey(p.Token, p.Org, "events:read"))
	hash := sha256.Sum256([]byte(secret))
	if _, err := from.Server.Operator.DisableOrganization(t.Context(), apitest.Operator, p.Org, false, ""); err != nil {
		t.Fatal(err)
	}

	var export, exportWithHash, backup bytes.Buffer
	if err := operator.WriteExport(&export, clusterExport{c: from.Cluster}); err != nil {
		t.Fatal(err)
	}
	for text := range strings.Lines(export.String()) {
		var line apitest.Object
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			t.Fatal(err)
		}
		if line["type"] == "api_key" {
			line["sha256"] = hex.EncodeToString(hash[:])
		}
		exportWithHash.WriteString(apitest.Encode(line) + "\n")
	}
	user, _ := from.Cluster.User(p.ID)
	org, _ := from.Cluster.Organization(p.Org)
	key, _ := from.Cluster.KeyByHash(hash)
	if err := operator.WriteBackupLines(&backup, []state.BackupRow{{User: user, Organization: org}, {Key: key}}); err != nil {
		t.Fatal(err)
	}

	for name, lines := range map[string]*bytes.Buffer{"an export": &exportWithHash, "a backup's lines": &backup} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			into := apitest.StartAccounts(t, nil)
			if report, err := into.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), lines, 1, false); err != nil || report.Keys != 1 {
				t.Fatalf("got %+v and %v, want one key", report, err)
			}
			into.Want(into.VerifyBearer(secret), 403, "owner_disabled")
			if _, err := into.Server.Operator.EnableOrganization(t.Context(), apitest.Operator, p.Org, ""); err != nil {
				t.Fatal(err)
			}
			into.Want(into.VerifyBearer(secret), 200, "")
		})
	}
}
