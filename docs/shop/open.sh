#!/bin/sh
# Opens the shop and sells four keys. Ada's two keys get a 429 after 20 forecasts together, while Bob's goes on.
# A plan belongs to an organization, so the shop has one organization for each plan. A customer who changes the plan gets a new key.
set -e
TOKEN=
sluice policy apply docs/shop/shop.toml --yes --config /tmp/shop/node1.toml
cd /tmp/shop
umask 077

post() { curl -sS "http://127.0.0.1:8080/api/v1/$1" ${TOKEN:+--oauth2-bearer "$TOKEN"} -H 'Content-Type: application/json' -d "$2"; }
field() { grep -o "\"$1\":\"[^\"]*" | head -1 | cut -d'"' -f4; }
TOKEN=$(post auth/register '{"username":"shop","email":"shop@example.com","password":"seven lamps by the tide"}' | field token)

plan() { # makes a plan's organization, and the key with which the shop reads its usage
  ORG=$(post organizations '{"name":"'$1'"}' | field id)
  sluice org set-plan "$ORG" "$1" --config node1.toml
  post api-keys '{"name":"shop","organization_id":"'$ORG'","scopes":["organizations:read"]}' | field key >"$ORG"
}
sell() { post api-keys '{"name":"API","organization_id":"'$ORG'","scopes":["events:read"],"owner":"'$1'"}' | field key; }

plan free; sell ada >ada.key; sell ada >ada-2.key; sell bob >bob.key
plan pro;  sell acme >acme.key

# A forecast, Acme's page, and the month's figures for the invoices.
curl -sS http://127.0.0.1:8000/forecast -H "X-API-Key: $(cat acme.key)"
curl -sS http://127.0.0.1:8000/account -H "X-API-Key: $(cat acme.key)"
curl -sS "http://127.0.0.1:8080/api/v1/organizations/$ORG/usage?by=owner&since=$(date -u +%Y-%m-01)" -H 'Accept: text/csv' --oauth2-bearer "$TOKEN"
