// Runs an MCP server of the revision 2026-07-28 on a port of loopback, and prints its URL. It announces a change of its tools ten times
// a second.
import { createServer } from "node:http";
import { toNodeHandler } from "@modelcontextprotocol/node";
import { createMcpHandler, McpServer } from "@modelcontextprotocol/server";

const handler = createMcpHandler(() => {
  const mcp = new McpServer({ name: "changing", version: "1" }, { capabilities: { tools: { listChanged: true } } });
  mcp.registerTool("wait", {}, async () => ({ content: [] }));
  return mcp;
});
setInterval(() => handler.notify.toolsChanged(), 100);

const server = createServer(toNodeHandler(handler));
server.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
