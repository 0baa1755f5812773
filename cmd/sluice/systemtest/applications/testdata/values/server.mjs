// Responds with the model that a lenient application would act on. It prints its URL.
import { createServer } from "node:http";
import { parse } from "node:querystring";
import { buffer } from "node:stream/consumers";
import { gunzipSync } from "node:zlib";

async function modelsOf(request) {
  const [path, query] = request.url.split("?");
  let body = await buffer(request);
  if (path === "/query") return [parse(query).model].flat();
  if (request.headers["content-encoding"] === "gzip") body = gunzipSync(body);
  const type = request.headers["content-type"];
  const text = new TextDecoder(type.match(/charset=(.*)/)?.[1]).decode(body);
  if (type.includes("urlencoded")) return [parse(text).model].flat();
  return [JSON.parse(text)].flat().map((call) => call.params?.model);
}

const server = createServer(async (request, response) => {
  const models = await modelsOf(request).catch(() => []);
  response.end(JSON.stringify(models.filter((model) => model != null).map(String)));
});
server.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
