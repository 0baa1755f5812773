// Tells whether a request's address is a proxy's. A proxy is often inside a route's allowed_networks, so its own address would admit
// all its clients. The rule is the gateway's.

import type { IncomingHttpHeaders } from "node:http";
import { BlockList, isIP, isIPv6 } from "node:net";

/** What the framework knows about the other end of a request's connection. */
export interface Sender {
  peer?: string;
  /** The application trusts the peer as a proxy. */
  trusted: boolean;
  /** The peer is trusted, and the client's address comes from its header. */
  namesClient: boolean;
}

const privateNetworks = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"];
const localNetworks = ["127.0.0.0/8", "169.254.0.0/16", "::1/128", "fe80::/10"];

const internal = new BlockList();
for (const network of [...privateNetworks, ...localNetworks]) {
  const [address, bits] = network.split("/");
  internal.addSubnet(address, Number(bits), familyOf(address));
}

function familyOf(address: string) {
  return isIPv6(address) ? "ipv6" : "ipv4";
}

/** Behind a proxy, ip is the value of a header, and may have brackets, a zone or a port. */
export function addressOf(ip = ""): string | undefined {
  const bare = /^\[(.*)\](?::\d+)?$/.exec(ip) ?? /^([^:]*):\d+$/.exec(ip);
  const [address] = (bare?.[1] ?? ip).split("%");
  return isIP(address) ? address.toLowerCase().replace(/^::ffff:(?=\d+\.)/, "") : undefined;
}

/** Returns whether ip, which the application takes for the client's address, belongs to a proxy. It must come from `addressOf`. */
export function isProxy(ip: string, headers: IncomingHttpHeaders, { peer, trusted, namesClient }: Sender): boolean {
  if (!namesClient && ip === addressOf(peer)) {
    return trusted || Object.keys(headers).some((name) => /^(forwarded$|x-real-ip$|x-forwarded-|x-original-)/.test(name));
  }
  const texts = String(headers["x-forwarded-for"] ?? "").split(",");
  const entries = texts.map((text) => text.trim()).filter(Boolean).map((text) => addressOf(text));
  const behind = entries.slice(0, entries.lastIndexOf(ip) + 1).filter((entry) => entry !== ip);
  // A public address that names further clients is an office's own proxy.
  return behind.length > 0 && internal.check(ip, familyOf(ip));
}
