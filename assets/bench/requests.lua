-- Requests for wrk. The first argument chooses them:
--   read                  GET of wrk's URL
--   KIND NAME             writes of a kind in `writes`; NAME makes them distinct from those of other runs
--   random FILE SEED      GETs drawn from a file with lines of "PATH TOKEN"
--   cycle FILE PID COUNT  the lines "METHOD PATH BODY" of a file in a cycle; after COUNT requests, /proc/PID/stat
--                         is copied to FILE.stat, so that the caller can leave out the CPU time of the warm-up
local value = string.rep("v", 256)
local writes = {
  key = function(id) return "/v1/kv/bench/" .. id, value end,
  node = function(id)
    return "/v1/catalog/register",
      '{"Node":"' .. id .. '","Address":"10.1.2.3","Service":{"ID":"' .. id .. '","Service":"bench","Port":80}}'
  end,
  service = function(id) return "/v1/agent/service/register", '{"ID":"' .. id .. '","Name":"bench","Port":80}' end,
}

local count, next_request = 0, nil

local function cycle(file, pid, warm_up)
  local requests = {}
  for line in io.lines(file) do
    local method, path, body = line:match("^(%S+) (%S+) ?(.*)$")
    requests[#requests + 1] = wrk.format(method, path, nil, method ~= "GET" and body or nil)
  end
  return function()
    count = count + 1
    if count == warm_up then
      local copy = io.open(file .. ".stat", "w")
      copy:write(io.open("/proc/" .. pid .. "/stat"):read("*l"))
      copy:close()
    end
    return requests[(count - 1) % #requests + 1]
  end
end

local function random(file, seed)
  local requests = {}
  for line in io.lines(file) do
    local path, token = line:match("^(%S+) (%S+)$")
    requests[#requests + 1] = wrk.format("GET", path, { ["X-Consul-Token"] = token })
  end
  math.randomseed(seed)
  return function() return requests[math.random(#requests)] end
end

function init(args)
  if args[1] == "random" then
    next_request = random(args[2], tonumber(args[3]))
    return
  end
  if args[1] == "cycle" then
    next_request = cycle(args[2], args[3], tonumber(args[4]))
    return
  end
  local write, read = writes[args[1]], wrk.format()
  next_request = function()
    if not write then return read end
    count = count + 1
    local path, body = write(args[2] .. "-" .. count)
    return wrk.format("PUT", path, nil, body)
  end
end

function request() return next_request() end

function done(summary, latency)
  local e = summary.errors
  io.write(string.format("result %d %d %d %d %d %d %d\n", summary.requests, summary.duration, e.status,
    e.connect + e.read + e.write + e.timeout, latency:percentile(50), latency:percentile(99), latency.max))
end
