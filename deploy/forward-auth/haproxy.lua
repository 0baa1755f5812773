-- The action "sluice": asks /api/v1/auth/verify whether a request may pass. Where it may, the request gets the identity headers; where
-- not, the client gets Sluice's own answer.
-- If a line marked "vital" is missing or misspelt, requests can pass without a key, and Sluice cannot tell.

-- The frontend of that name in haproxy.cfg. With the query, a node refuses a check that has lost its path at a load balancer.
local checks = "http://127.0.0.1:8001/api/v1/auth/verify?described=1"
local timeout = 4000 -- milliseconds; more than its backend takes for two nodes

-- The check gets all other headers of the client. A node needs them to find a method that is overridden, or a forged identity.
local withheld = {
  ["host"] = true, ["cookie"] = true, ["connection"] = true, ["keep-alive"] = true, ["upgrade"] = true, ["te"] = true, ["expect"] = true,
  ["content-length"] = true, ["transfer-encoding"] = true, ["x-forwarded-retry"] = true,
}

local identity = {
  "x-auth-method", "x-auth-user", "x-auth-organization", "x-auth-key", "x-auth-scopes", "x-auth-issuer", "x-auth-owner", "x-auth-metadata",
  "x-auth-environment", "x-auth-plan",
}
-- These are set only if the response has them. The role needs identity_headers.role.
local optional = { "x-real-ip", "x-auth-role" }

-- What the client gets of an answer, and the variables in which haproxy.cfg finds it where the request passes.
local limits = {
  ["x-request-id"] = "txn.sluice_id",
  ["x-ratelimit-limit"] = "txn.sluice_limit",
  ["x-ratelimit-remaining"] = "txn.sluice_remaining",
  ["x-ratelimit-reset"] = "txn.sluice_reset",
  ["x-ratelimit-window"] = "txn.sluice_window",
  ["ratelimit-policy"] = "txn.sluice_policies",
  ["ratelimit"] = "txn.sluice_limits",
  ["x-balance-remaining"] = "txn.sluice_balance",
}
local denial = {
  "content-type", "cache-control", "vary", "www-authenticate", "retry-after", "x-should-retry",
  "access-control-allow-origin", "access-control-allow-credentials", "access-control-expose-headers",
}
local denials = { [400] = true, [401] = true, [403] = true, [429] = true, [503] = true }

local function all(headers, name)
  local list, lines = {}, headers[name]
  if lines then
    for i = 0, #lines do
      list[#list + 1] = lines[i]
    end
  end
  return list
end

-- A page names its credential for a WebSocket among the subprotocols. The application gets the others.
local function hide_credential(http, lines)
  local kept = {}
  for entry in table.concat(lines, ","):gmatch("[^,%s]+") do
    if entry:sub(1, 13) ~= "sluice.token." then
      kept[#kept + 1] = entry
    end
  end
  if #kept > 0 then
    http:req_set_header("sec-websocket-protocol", table.concat(kept, ", "))
  else
    http:req_del_header("sec-websocket-protocol")
  end
end

-- Returns the cookies of Sluice's sessions and console, which are for the check, and the others, which are for the application.
local function split_cookies(lines)
  local own, others = {}, {}
  for pair in table.concat(lines, ";"):gmatch("[^;%s][^;]*") do
    local name = pair:match("^[^=]*"):gsub("^__Host%-", ""):gsub("^__Secure%-", "")
    local ours = name == "sluice" or name == "sluice-csrf" or name == "sluice-refresh" or name:find("^sluice%-console")
    table.insert(ours and own or others, pair)
  end
  return table.concat(own, "; "), table.concat(others, "; ")
end

core.register_action("sluice", { "http-req" }, function(txn)
  local client = txn.http:req_get_headers()
  local headers = {}
  for name in pairs(client) do
    if not withheld[name] then
      headers[name] = all(client, name) -- vital
    end
  end
  headers["x-forwarded-method"] = { txn.sf:method() }
  headers["x-forwarded-uri"] = { txn.sf:pathq() }
  headers["x-forwarded-host"] = all(client, "host")
  headers["x-forwarded-site"] = { txn:get_var("txn.sluice_site") or "*" }
  -- The list that came along, and who sent it: "option forwardfor" is added behind this action.
  local hops = all(client, "x-forwarded-for")
  hops[#hops + 1] = txn.sf:src()
  headers["x-forwarded-for"] = { table.concat(hops, ", ") }
  local session, cookies = split_cookies(all(client, "cookie"))
  if session ~= "" then
    headers["cookie"] = { session }
    txn.http:req_del_header("cookie")
    if cookies ~= "" then
      txn.http:req_set_header("cookie", cookies)
    end
  end

  local answer = core.httpclient():get({ url = checks, headers = headers, timeout = timeout })
  local status = answer and answer.status or 0
  if status == 200 then
    for _, name in ipairs(identity) do
      txn.http:req_set_header(name, all(answer.headers, name)[1] or "")
    end
    for _, name in ipairs(optional) do
      local value = all(answer.headers, name)[1]
      if value then
        txn.http:req_set_header(name, value)
      end
    end
    txn:set_var("txn.sluice_token", all(answer.headers, "authorization")[1] or "")
    if client["sec-websocket-protocol"] then
      hide_credential(txn.http, all(client, "sec-websocket-protocol"))
    end
    for name, variable in pairs(limits) do
      local value = all(answer.headers, name)[1]
      if value then
        txn:set_var(variable, value)
      end
    end
    return
  end

  local reply = txn:reply({ status = 503 })
  if denials[status] then
    reply:set_status(status)
    for _, name in ipairs(denial) do
      for _, value in ipairs(all(answer.headers, name)) do
        reply:add_header(name, value)
      end
    end
    for name in pairs(limits) do
      for _, value in ipairs(all(answer.headers, name)) do
        reply:add_header(name, value)
      end
    end
    reply:set_body(answer.body or "")
  else
    -- Nobody could be asked. A request passes only where Sluice says so.
    reply:add_header("retry-after", "1")
  end
  txn:done(reply)
end)
