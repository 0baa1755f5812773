// Runs an MCP server on a port of loopback, and prints its URL. It keeps its sessions in memory. The tool "count" counts a session's
// calls, and also announces each on the session's event stream.
import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js";
import { StreamableHTTPServerTransport } from "@modelcontextprotocol/sdk/server/streamableHttp.js";

/** @type {Map<string, StreamableHTTPServerTransport>} */
const sessions = new Map();

async function newSession() {
  const mcp = new McpServer({ name: "counter", version: "1" }, { capabilities: { logging: {} } });
  let calls = 0;
  mcp.registerTool("count", {}, async () => {
    calls++;
    await mcp.sendLoggingMessage({ level: "info", data: calls });
    return { content: [{ type: "text", text: String(calls) }] };
  });
  mcp.registerTool("render", {}, () => ({ content: [{ type: "text", text: "a picture" }] }));
  const transport = new StreamableHTTPServerTransport({
    sessionIdGenerator: randomUUID,
    onsessioninitialized: (id) => sessions.set(id, transport),
  });
  await mcp.connect(transport);
  return transport;
}

const server = createServer(async (request, response) => {
  if (request.url === "/health") {
    response.writeHead(204).end();
    return;
  }
  const id = request.headers["mcp-session-id"];
  const transport = id ? sessions.get(id) : await newSession();
  if (transport) {
    await transport.handleRequest(request, response);
  } else {
    response.writeHead(404).end("this server does not know the session");
  }
});
server.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
