-- For wrk: sends the requests of a file in a cycle. Each line has method, target and body, separated by blanks.
-- Arguments: that file, the server's /proc/PID/stat, and the number of requests after which to read it.
local requests, sent = {}, 0
local stat_file, warm_up, thread

function setup(only)
  thread = only
end

function init(arguments)
  stat_file, warm_up = arguments[2], tonumber(arguments[3])
  for line in io.lines(arguments[1]) do
    local method, target, body = line:match("^(%S+) (%S+) ?(.*)$")
    requests[#requests + 1] = wrk.format(method, target, nil, method ~= "GET" and body or nil)
  end
end

function request()
  sent = sent + 1
  if sent == warm_up then
    warm_stat = io.open(stat_file):read("*l")
  end
  return requests[(sent - 1) % #requests + 1]
end

function done(summary)
  local errors = summary.errors
  local failed = errors.status + errors.connect + errors.read + errors.write + errors.timeout
  io.write(string.format("%s\n%d %d %d\n", thread:get("warm_stat"), summary.requests, summary.duration, failed))
end
