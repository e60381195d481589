//! The grammar of generated scripts. It avoids what the manual lists as different, and what depends on the processor.

/// What older versions of Redis lack.
pub const ONLY_IN_REDIS_8: [&str; 2] = ["decode_array_with_array_mt", "os.clock"];

/// Each rule has alternatives that are separated by `|`, in which `‹name›` stands for another rule.
pub const RULES: &[(&str, &str)] = &[
    (
        "case",
        "return ‹number› | return ‹text› | return ‹text› | ‹syntax› | ‹strings› | ‹strings› | ‹tables› | ‹control› |
         ‹bit› | ‹struct› | ‹struct› | ‹msgpack› | ‹msgpack› | ‹json› | ‹json› | ‹json› | ‹commands›",
    ),
    ("small", "0 | 1 | 1 | 2 | 2 | 3 | 4 | 5 | 8 | 13"),
    ("position", "1 | 2 | 3 | 0 | -1 | -2 | -9 | 9 | 2.7 | '2' | 9999999999 | -9999999999 | '9999999999' | 2^53"),
    (
        "constant",
        "1 | 7 | 31 | 32 | 127 | 128 | 255 | 256 | 65535 | 65536 | -1 | -32 | -33 | -128 | -129 | -32769 | 0xff | 2147483647 |
         2147483648 | 4294967295 | 4294967296 | -2147483649 | 0.5 | 1.5 | 2.5 | .1 | 1e-5 | 1E+2 | 3.14159 | 99999999999999 | 1e14 |
         1798538400123 | 1798538400123456 | 1798538400.123456 | 9007199254740993 | -1e18",
    ),
    (
        "number",
        "‹constant› | ‹small› | tonumber(ARGV[2]) | ‹number› + ‹number› | ‹number› - ‹number› | (‹number›) / 7 | ‹constant› * 1.1 |
         ‹number› % 7 | ARGV[1] / 3 | 2 ^ - ‹small› | #(‹text›) | math.floor(‹number›) | math.ceil(‹number›) | math.abs(‹number›) |
         math.max(‹number›, ‹number›) | math.min(‹number›, ‹number›) | math.mod(‹number›, 3) | math.fmod(‹number›, -2.5) |
         (math.modf(‹number›)) | math.sqrt(‹small›) | math.log(1 + ‹small›, 2) | math.pow(‹small›, 3) | math.ldexp(0.3, ‹small›)",
    ),
    (
        "string",
        r#"'' | 'a' | 'hello world' | "it's" | 'a.b..c' | '12' | ' 0x1F ' | '1e3' | 'k1=v1,k2=v2' | 'é€' | '\255\128' | 'a\n\t"\\/' |
           '\1\127' | '\x41\u00e9\z' | '\\x' | [[a..b]] | [==[]]'..]==] | '--' | '100%' | ARGV[2] | ('x'):rep(32) | ('y'):rep(256)"#,
    ),
    ("operand", "‹string› | ‹constant› | ‹number› | ‹text›"),
    (
        "text",
        "‹string› | ‹constant› .. ‹string› | ‹operand› .. ‹operand› | ‹operand› .. ‹operand› .. ‹operand› | tostring(‹number›) |
         (‹text›):upper() | string.lower(‹operand›) | string.reverse(‹operand›) | string.rep(‹operand›, 2) |
         string.sub(‹operand›, ‹position›, ‹position›) | string.format('%s%%%5s %q', ‹operand›, ‹operand›, ‹operand›) |
         string.format(‹format›, ‹constant›) | table.concat({‹operand›, ‹operand›}, ‹operand›) | redis.sha1hex(‹operand›)",
    ),
    ("format", "'%d' | '%05d' | '%.0f' | '%5.2f' | '%g' | '%.17g' | '%e' | '%+i' | '%-8s.' | '%.3s'"),
    ("scalar", r"‹string› | ‹constant› | ‹number› | ‹text› | true | false | '\0a' | 1e300 | math.huge | cjson.null"),
    (
        "value",
        "‹scalar› | {} | ‹scalar› | {‹value›} | {‹value›, ‹value›, ‹value›} | {a = ‹value›} | {[ ‹string› ] = ‹value›} |
         {[‹constant›] = ‹value›} | {[3] = ‹value›} | {[true] = 1} | {string.byte(('z'):rep(16), 1, -1)}",
    ),
    (
        "syntax",
        "local a = ‹number› local b = a .. '' a = b .. a return a, b | local t = {n = ‹number›} return t.n..t['n']..#t, -t.n..'' |
         return(‹number›)..‹string› | return ‹number› --[[ .. ' ]] .. -- \" \n ‹number› | return ‹number› .. '' == '0.5' or 1 .. 2 |
         local function f(...) return ... .. 'x' .. ... end return f(‹operand›, 1) | return not ‹number› .. '' | return {} .. ‹number› |
         local function f(x) return x[1] end return f{‹number›} .. f{‹number› .. ''} .. type'x' .. (function() return ‹number› end)() |
         local s = '' for i = 1, 2, 0.3 do s = s .. i / 3 end repeat s = s .. ‹number› until true return s |
         local function f(a, ...) return a, arg.n, #arg, unpack(arg) end return f(‹scalar›, ‹scalar›, ‹scalar›) |
         local t = {} function t:f(...) return (function() return arg end)() end return t:f(nil, ‹scalar›), t:f() |
         local arg = ‹scalar› local function f(...) local arg = {...} return arg end return arg, f(‹scalar›) |
         local continue, type, export = 1, 2, 3 continue = type + export return continue |
         return setmetatable({}, {__concat = function(a, b) return type(b) end}) .. ‹small›",
    ),
    (
        "pattern",
        "'' | 'l' | '.' | '.*' | '%d+' | '%a*' | '^%s*(.-)%s*$' | '(%w+)=(%w+)' | '[^,]+' | '()l' | '%.' | '%b\"\"' | '%f[%w]%w+' |
         '%z' | '['",
    ),
    (
        "replacement",
        "'' | '<%0>' | '%1%1' | '%%1' | '%.%-' | '%%%a' | 'a%' | '%2' | ‹number› | {l = ‹number›, ['12'] = false} | string.upper |
         function(a) return ‹number› end | function() end | function() return {} end",
    ),
    (
        "strings",
        "return string.find(‹operand›, ‹pattern›, ‹position›) | return string.find(‹operand›, ‹operand›, ‹position›, true) |
         return string.match(‹operand›, ‹pattern›) | return string.match(‹operand›, ‹pattern›, ‹position›) |
         return string.gsub(‹operand›, ‹pattern›, ‹replacement›) | return string.gsub(‹operand›, ‹pattern›, ‹replacement›, ‹small›) |
         local t = {} for a, b in string.‹gmatch›(‹operand›, ‹pattern›) do t[#t + 1] = {a, b} end return t |
         return string.byte(‹operand›, ‹position›, ‹position›) | return string.len(‹operand›), string.char(‹small›, 255) |
         return tonumber(‹operand›), tonumber(‹string›, 16)",
    ),
    ("gmatch", "gmatch | gfind"),
    ("list", "{} | {5, 3, 9, 1} | {‹number›, ‹number›, ‹number›} | {'b', 'a', 'B', 'ab'} | {1, 'a', true}"),
    (
        "tables",
        "local t = ‹list› table.sort(t) return t | local t = ‹list› table.sort(t, function(a, b) return a > b end) return t |
         local t = ‹list› table.insert(t, 1 + ‹small›, ‹scalar›) return t | local t = ‹list› return table.remove(t, ‹small›), t |
         return table.concat(‹list›, ‹operand›, ‹small›) | return table.concat(‹list›, nil, 1, ‹small›) | return table.setn({}, 1) |
         return table.getn(‹list›), table.maxn(‹list›) | return unpack(‹list›, ‹small›, ‹small›) | return select(‹small›, 1, 2, 3) |
         local n = 0 return table.foreach(‹list›, function(k) n = n + k end), n |
         return table.foreachi(‹list›, function(i, v) if i == ‹small› then return v end end)",
    ),
    (
        "raise",
        "error({code = ‹small›}) | error({err = 'MINE x', wait = ‹small›}) | error('plain', 0) | error(redis.error_reply('UNSUPPORTED x')) |
         error() | error('at') | assert(false, 'at') | return ‹scalar›",
    ),
    (
        "control",
        "return two(pcall(function() ‹raise› end)) | return xpcall(function() ‹raise› end, function(e) return {e} end) | ‹raise› |
         return two(pcall(string.gsub, 'a', '.', function() ‹raise› end)) | return two(pcall(table.sort, {1, 2}, function() ‹raise› end)) |
         return coroutine.resume(coroutine.create(function() ‹raise› end)) | return two(pcall(coroutine.wrap(function() ‹raise› end))) |
         local t = {} for a in coroutine.wrap(function() for i = 1, ‹small› do coroutine.yield(i / 3 .. '') end end) do t[a] = 1 end return t |
         local c = coroutine.create(function(a) return coroutine.yield(a, redis.call('TYPE', KEYS[1])) end) \
         return {coroutine.resume(c, ‹scalar›)}, coroutine.status(c), {coroutine.resume(c, 2)}, coroutine.status(c), coroutine.running() |
         return loadstring([===[return ..., ‹operand› ]===])(‹scalar›) | return (loadstring('return +')) | loadstring('x = 1')() |
         local parts = {'return ', 1, '+2'} return load(function() return table.remove(parts, 1) end)() |
         math.randomseed(‹constant›) return math.random(), math.random(‹small›), math.random(-5, 1e6), math.random(9999999999) |
         return collectgarbage(), collectgarbage('count') > 0, gcinfo() > 0, redis.breakpoint() | return os.clock() > 0",
    ),
    (
        "bit",
        "return bit.tobit(‹number›), bit.bnot(‹number›), bit.bswap(‹number›) |
         return bit.tohex(‹number›), bit.tohex(‹number›, ‹small› - 4) |
         return bit.band(‹number›, ‹number›), bit.bor(‹number›, ‹number›, '8'), bit.bxor(‹number›, ‹number›) | return bit.band(‹scalar›) |
         local a, n = ‹number›, ‹constant› return bit.lshift(a, n), bit.rshift(a, n), bit.arshift(a, n), bit.rol(a, n), bit.ror(a, n)",
    ),
    ("layout", " | < | > | > | ! | >!2 | !4 | !3"),
    ("field", "b | B | h | H | i | I | l | L | T | i1 | i3 | I5 | i8 | I12 | f | d | xb | c | c2 | c0 | s | i33 | ?"),
    (
        "struct",
        "return struct.pack('‹layout›‹field› ‹field›‹field›', ‹constant›, ‹constant›, ‹constant›) |
         return struct.pack('‹field›', ‹string›) |
         local f = '‹layout›‹field›‹field›' return struct.unpack(f, struct.pack(f, ‹constant›, ‹constant›)) |
         local s = ‹text› return struct.unpack('‹layout›Hc0s', struct.pack('Hc0s', #s, s, s)) |
         return struct.size('‹layout›‹field›‹field›') |
         return struct.unpack('‹layout›‹field›‹field›', ‹text› .. '\\0\\200\\3', ‹small›)",
    ),
    (
        "packed",
        r"\1 | \192 | \195 | \224 | \145‹packed› | \146‹packed›‹packed› | \129‹packed›‹packed› | \161a | \217\1a | \218\0\1a | \196\1a |
         \193 |
          \204\255 | \208\128 | \209\128\1 | \210\255\0\0\1 | \207\255\0\0\0\0\0\0\1 | \202\63\192\0\0 | \220\0\1‹packed› |
         \221\255\255\255\255",
    ),
    (
        "msgpack",
        "return cmsgpack.pack(‹value›, ‹value›) | return cmsgpack.unpack(cmsgpack.pack({a = ‹value›, b = ‹value›, 1}, nil)) |
         return cmsgpack.unpack('‹packed›‹packed›') | return cmsgpack.unpack_one('‹packed›‹packed›', ‹small›) |
         return cmsgpack.unpack_limit(cmsgpack.pack(1, ‹value›, 3), ‹small›, ‹small›) |
         local t = {} t[1] = t return cmsgpack.pack(t, type)",
    ),
    (
        "token",
        r#"1 | -0 | 0.1 | 1798538400.0010030 | 2.2250738585072011e-308 | 12345678901234567890123 | 1e999 | 1. | .5 | +1 | 007 | 0x1F |
         - | 1e |
           -inf | Infinity | nan | true | false | null | nul | "" | "a\n\/\"" | "\u00e9\u0000" | "\ud83d\ude00" | "\ud83d" | "\ude00" |
         "\u12" |
           "\q" | "é	" | "a | , | } | 'a'"#,
    ),
    (
        "document",
        r#"‹token› | [] | ‹token› | {} | [‹document›] | [ ‹document›, ‹document› ] | {"a": ‹document›} | {"a":1,"a":‹document›} |
           [‹document›,] | {‹token›:1} | {"a" ‹token›} | [‹token› ‹token›] | {"a":1 ‹token›"#,
    ),
    ("switch", "true | false | 'on' | 'off' | 'null' | nil | 1"),
    (
        "setting",
        "json.encode_sparse_array(‹switch›, ‹small›, ‹small›) | json.encode_sparse_array(true) | json.encode_max_depth(‹small›) |
         json.decode_max_depth(‹small›) | json.encode_number_precision(‹small›) | json.encode_keep_buffer(‹switch›) |
         json.encode_invalid_numbers(‹switch›) | json.decode_invalid_numbers(‹switch›) | json.decode_array_with_array_mt(‹switch›)",
    ),
    (
        "json",
        "return cjson.encode(‹value›) | return cjson.decode(cjson.encode({a = ‹value›, b = ‹value›})) | return {‹setting›}, {‹setting›} |
         return without_position(pcall(cjson.decode, [=[‹document› ]=])) | return without_position(pcall(cjson.decode, [=[‹document› ]=])) |
         ‹setting› return without_position(pcall(json.encode, ‹value›)) | ‹setting› return json.encode(json.decode([=[‹document› ]=])) |
         ‹setting› return without_position(pcall(json.decode, [=[‹document› ]=])) | return cjson.decode(‹operand›)",
    ),
    (
        "commands",
        "return redis.call('ECHO', ‹text›) | return redis.sha1hex(‹scalar›) |
         return redis.call('HGET', KEYS[1], 'f') | return redis.pcall('SCARD', KEYS[1]).err |
         return xpcall(function() redis.call('GET', KEYS[1]) end, function(e) return e.err end) | return pcall(redis.call, 'GET', KEYS[1]) |
         return coroutine.wrap(function() return redis.call('LLEN', KEYS[1]), redis.call('SCARD', KEYS[1]) end)()",
    ),
];
