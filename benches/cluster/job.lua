-- One job of a queue, with the kinds of commands that BullMQ sends. The script is called twice: to add a job, and to finish the oldest.
local next_id, waiting, active, events, due = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local step, settings, payload = ARGV[1], cmsgpack.unpack(ARGV[2]), ARGV[3]

local function report(state, id)
    redis.call('XADD', events, 'MAXLEN', '~', settings.events, '*', 'state', state, 'id', id)
end

if step == 'add' then
    local id = redis.call('INCR', next_id)
    redis.call('HSET', 'job:' .. id, 'payload', payload, 'settings', cjson.encode(settings), 'tries', 0)
    report('created', id)
    redis.call('LPUSH', waiting, id)
    redis.call('ZADD', due, 0, 'wake')
    report('queued', id)
    return id
end

local id = redis.call('LMOVE', waiting, active, 'RIGHT', 'LEFT')
local job, lease = 'job:' .. id, 'lease:' .. id
redis.call('SET', lease, 'worker', 'PX', settings.lease)
redis.call('HINCRBY', job, 'tries', 1)
report('running', id)
local size = #redis.call('HGETALL', job) + #redis.call('ZRANGEBYSCORE', due, 1, 2)
assert(redis.call('GET', lease) == 'worker' and redis.call('LREM', active, -1, id) == 1)
redis.call('DEL', job, lease)
report('done', id)
return size
