-- Requests for `wrk`, puts or gets of JSON at a replica or at etcd:
--   wrk ... -s http.lua URL -- quorate|etcd put|get THREADS KEYS
-- Puts write keys one after the other; gets ask at random for the first KEYS of them.

local KEYS_MAX = 1000000
-- etcd takes keys and values in base64: any twelve letters and digits are nine bytes, and this is a value of a hundred.
local base64 = ("A"):rep(134) .. "=="
local json = { ["Content-Type"] = "application/json" }
local ways = {
    ["quorate put"] = function(key)
        return wrk.format("POST", "/api/v1/store", json, '{"key":"' .. key .. '","value":"' .. ("A"):rep(100) .. '"}')
    end,
    ["quorate get"] = function(key) return wrk.format("GET", "/api/v1/store/" .. key) end,
    ["etcd put"] = function(key)
        return wrk.format("POST", "/v3/kv/put", json, '{"key":"' .. key .. '","value":"' .. base64 .. '"}')
    end,
    ["etcd get"] = function(key) return wrk.format("POST", "/v3/kv/range", json, '{"key":"' .. key .. '"}') end,
}

local all = {}
function setup(thread)
    thread:set("number", #all)
    table.insert(all, thread)
end

function init(arguments)
    way, gets = ways[arguments[1] .. " " .. arguments[2]], arguments[2] == "get"
    threads, keys, made = tonumber(arguments[3]), tonumber(arguments[4]), 0
    math.randomseed(number + 1)
end

function request()
    made = made + 1
    local at = gets and math.random(0, keys - 1) or ((made - 2) * threads + number) % KEYS_MAX
    return way(("key%09d"):format(at))
end

-- Requests/s, p50 and p99 in ms, requests, those that failed, keys that all threads have asked to write.
function done(summary, latency)
    local errors, least = summary.errors, math.huge
    for _, thread in ipairs(all) do least = math.min(least, thread:get("made") - 1) end
    print(("result %.0f %.3f %.3f %d %d %d"):format(summary.requests / summary.duration * 1e6, latency:percentile(50) / 1e3,
        latency:percentile(99) / 1e3, summary.requests,
        errors.status + errors.connect + errors.read + errors.write + errors.timeout, least * #all))
end
