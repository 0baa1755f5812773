// Reads openapi.json in a directory, and writes the schemas that the clients use there: one OpenAPI document for each language's generator.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const directory = process.argv[2];
const api = JSON.parse(readFileSync(join(directory, "openapi.json"), "utf8"));
const operations = Object.values(api.paths).flatMap(Object.values);
const operation = (id) => operations.find((o) => o.operationId === id);
const body = (id) => operation(id).requestBody.content["application/json"].schema;
const mapValues = (object, f) => Object.fromEntries(Object.entries(object).map(([name, value]) => [name, f(value, name)]));

// The clients read only JSON, so they do not need `format`.
function filter(id) {
  const query = operation(id).parameters.filter((p) => p.in === "query" && p.name !== "format");
  return { type: "object", properties: Object.fromEntries(query.map((p) => [p.name, { ...p.schema, description: p.description }])) };
}

// The document has no names for these.
const unnamed = {
  KeyCreation: body("createKey"),
  KeyUpdate: body("updateKey"),
  KeyRotation: body("rotateKey"),
  KeyFilter: filter("listKeys"),
  OwnerFilter: filter("listOwners"),
  BalanceFilter: filter("listBalances"),
  UsageFilter: filter("getUsage"),
  PeriodFilter: filter("getUsagePeriods"),
};
const all = { ...api.components.schemas, ...unnamed };

const roots = [
  "KeyChecks", "KeyVerdicts", "LimitChecks", "LimitAnswers", "LimitReturn", "NewAPIKey", "APIKeyList", "RotatedKey", "Problem",
  "Owner", "OwnerPage", "OwnerUpdate", "Usage", "Periods", "AuditEvent",
  "BalancePage", "BalanceRequest", "BalanceUpdate", "BalanceEntryPage", "GrantRequest", "Hold", "HoldRequest", "HoldSettlement", "HoldRenewal",
];
const used = new Set([...roots, ...Object.keys(unnamed)]);
for (const name of used) {
  for (const [, other] of JSON.stringify(all[name]).matchAll(/#\/components\/schemas\/(\w+)/g)) used.add(other);
}
const schemas = Object.fromEntries([...used].sort().map((name) => [name, all[name]]));

// Programs are written against these optional fields, which are pointers in Go.
const optionalFields = { KeyStanding: ["remaining_requests"], LimitAnswer: ["remaining_requests", "balance", "code"] };
for (const [name, fields] of Object.entries(optionalFields)) {
  schemas[name].required = schemas[name].required.filter((field) => !fields.includes(field));
}

// In Go a zero value stands for null and for a field that is left out. For these fields, zero means something else.
const pointers = /\.(enabled|expired|remaining_requests)$|^LimitCheck\.cost$|^BalanceRequest\.low_at$/;
const goTypes = { string: "string", "date-time": "time.Time", int64: "int64", object: "map[string]string" };
const goType = (s) => s.$ref?.split("/").at(-1) ?? (s.items ? `[]${goType(s.items)}` : goTypes[s.format ?? s.type]);

// In Go, the values of headers are fields too. They are not part of the JSON.
const header = (name, description) => ({
  [name]: { type: "string", description, "x-go-name": name, "x-go-json-ignore": true, "x-go-type-skip-optional-pointer": true },
});
const once = (call) =>
  header("IdempotencyKey", `makes ${call} safe to repeat: for 24 hours, the same key and body get the first answer. It should be hard to guess.`);
const ifMatch = header("IfMatch", "is empty, or the ETag of an earlier answer. If the record has changed since, the problem is precondition_failed.");
const etag = header("ETag", "is the value for IfMatch in an update. It is empty in lists.");
const goHeaders = {
  KeyCreation: once("the call"),
  KeyRotation: once("the call"),
  HoldRequest: once("the call"),
  KeyCheck: once("a check with a hold"),
  KeyChecks: once("a batch with a hold"),
  LimitCheck: once("a charge after the answer"),
  LimitChecks: once("a batch with a charge after the answer"),
  KeyUpdate: ifMatch,
  OwnerUpdate: ifMatch,
  APIKey: etag,
  Owner: etag,
};

function goField(parent, name, { oneOf, enum: values, ...field }) {
  const optional = !schemas[parent].required?.includes(name);
  const types = (oneOf ?? [field]).flatMap((variant) => variant.type ?? "object");
  const named = oneOf?.[0].$ref.split("/").at(-1);
  field.type = types[0];
  if (name === "error") field["x-go-name"] = "OAuthError"; // Error is a method of Problem
  if (field.type === "integer") field.format = "int64";
  if (values) field.description = `One of ${values.filter(Boolean).join(", ")}. ${field.description ?? ""}`.trim();
  if (name === "metadata_patch") {
    field["x-go-type"] = "map[string]*string";
  } else if (parent.endsWith("Update") && types.includes("null")) {
    field["x-go-type"] = `Change[${named ?? goType(field)}]`;
  } else if (parent === "Balance" && name === "low_at") {
    field["x-go-type"] = "*int64"; // the generator makes no pointer for a required field
  } else if (named) {
    field["x-go-type"] = `*${named}`;
  }
  return { ...field, "x-omitempty": false, "x-omitzero": optional, "x-go-type-skip-optional-pointer": !pointers.test(`${parent}.${name}`) };
}

function write(file, schemas) {
  const document = { openapi: "3.1.0", info: { title: "Sluice", version: "1" }, paths: {}, components: { schemas } };
  writeFileSync(join(directory, file), JSON.stringify(document));
}

write("typescript.json", schemas);
write("go.json", mapValues(schemas, (schema, parent) => ({
  ...schema,
  properties: { ...mapValues(schema.properties, (field, name) => goField(parent, name, field)), ...goHeaders[parent] },
})));
