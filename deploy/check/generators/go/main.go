// Command go makes the documented calls with what oapi-codegen makes of the OpenAPI document.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"sluice/deploy/check/generators/go/made"
)

const password = "seven lamps by the tide"

func main() {
	log.SetFlags(log.Lshortfile)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	anybody := client("", "")
	username := fmt.Sprintf("go-%x", time.Now().UnixMilli())
	registered := answer(anybody.RegisterWithResponse(ctx, nil, made.RegisterJSONRequestBody{Username: &username, Email: username + "@example.com", Password: password})).JSON201
	signedIn := answer(anybody.LoginWithResponse(ctx, nil, made.LoginJSONRequestBody{Username: &username, Password: password})).JSON200
	refreshed := answer(anybody.RefreshWithResponse(ctx, nil, made.RefreshJSONRequestBody{RefreshToken: &signedIn.RefreshToken})).JSON200
	user := client("Authorization", "Bearer "+refreshed.Token)
	me := answer(user.MeWithResponse(ctx)).JSON200
	expect(me.User.Id == registered.User.Id)

	organization := answer(user.CreateOrganizationWithResponse(ctx, nil, made.CreateOrganizationJSONRequestBody{Name: "Lamps"})).JSON201
	expiry := time.Now().Add(time.Hour)
	key := answer(user.CreateKeyWithResponse(ctx, nil, made.CreateKeyJSONRequestBody{
		Name: "k", OrganizationId: &organization.Id, Scopes: &[]string{"limits:check", "triggers:read"}, ExpiresAt: &expiry,
	})).JSON201
	expect(key.Environment == made.NewAPIKeyEnvironmentLive)
	name := "renamed"
	renamed := answer(user.UpdateKeyWithResponse(ctx, key.Id, nil, made.UpdateKeyJSONRequestBody{Name: &name})).JSON200
	expect(renamed.Name == name && renamed.ExpiresAt != nil)
	listed := answer(user.ListKeysWithResponse(ctx, &made.ListKeysParams{OrganizationId: &organization.Id})).JSON200
	expect(len(listed.Data) == 1 && listed.Data[0].Id == key.Id)

	application := client("X-API-Key", key.Key)
	verified := answer(application.VerifyWithResponse(ctx, &made.VerifyParams{Scope: &[]string{"triggers:read"}})).HTTPResponse
	expect(verified.Header.Get("X-Auth-Key") == key.Id)
	limit, window := 5, 60
	check := answer(application.CheckLimitsWithResponse(ctx, nil, made.LimitCheck{Key: "login:ada", Limit: &limit, WindowSeconds: &window})).JSON200
	expect(check.Allowed && check.Remaining == 4)

	revoked := answer(user.DeleteKeyWithResponse(ctx, key.Id, nil))
	expect(revoked.StatusCode() == http.StatusNoContent)
	refused := answer(application.MeWithResponse(ctx)).ApplicationproblemJSON401
	expect(refused.Code == "invalid_credential")
	invalid := answer(user.CreateOrganizationWithResponse(ctx, nil, made.CreateOrganizationJSONRequestBody{})).ApplicationproblemJSON422
	expect((*invalid.Errors)[0].Field == "name")
}

// client sends a credential in a header.
func client(header, value string) *made.ClientWithResponses {
	c, err := made.NewClientWithResponses(os.Getenv("SLUICE_URL"), made.WithRequestEditorFn(func(_ context.Context, r *http.Request) error {
		if header != "" {
			r.Header.Set(header, value)
		}
		return nil
	}))
	if err != nil {
		log.Fatal(err)
	}
	return c
}

// answer prints the status of a call: if the part that main reads is not there, the last line says why.
func answer[A interface{ StatusCode() int }](a A, err error) A {
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%T %d\n", a, a.StatusCode())
	return a
}

func expect(ok bool) {
	if !ok {
		log.Output(2, "not as documented")
		os.Exit(1)
	}
}
