// Makes Node.js resolve every host name to 127.0.0.1. Load it with --require.
const dns = require("node:dns");

const lookup = dns.lookup;
/** @param {string} _host @param {...unknown} rest */
dns.lookup = (_host, ...rest) => lookup("127.0.0.1", ...rest);
