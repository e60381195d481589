#!/usr/bin/env python3
"""Repeats each option and each list of arguments of the Redis commands, and prints the requests that cost a node most.

Usage: benches/cluster/repeats.py BINARIES [--arguments N] [--only REGEX]

Each request runs on large keys, in an ordinary and in a serial keyspace. Work that grows with the product of request and key
takes minutes or gigabytes here. A request is abandoned after --seconds-max of processor time. The exit code is 1 if another
client has waited for half of that (the stall), or the node has exceeded its memory. It needs Linux.
"""

import argparse
import os
import re
import select
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path

ELEMENTS = 50_000
MEGABYTE = "x" * (1 << 20)
MEMORY_MB_MAX = 2_000
# The part in braces is repeated, once for each of its alternatives. In it, % is the number of the repetition. N is their count.
KEYS = {
    "string": ["SETRANGE string 4000000 x"],
    "hash": ["HSET hash {m% v}"],
    "set": ["SADD set {m%}"],
    "zset": ["ZADD zset {% m%}"],
    "list": ["RPUSH list {%}"],
    "geo": ["GEOADD geo {1.% 50 m%}"],
    "hll": ["PFADD hll {%}"],
    "fat_hash": [f"HSET fat_hash f {MEGABYTE}"],
    "fat_set": [f"SADD fat_set {MEGABYTE}"],
    "fat_stream": [f"XADD fat_stream 1 f {MEGABYTE}", "XGROUP CREATE fat_stream g 0", "XCLAIM fat_stream g c 0 1 FORCE"],
    "stream": [
        "EVAL for\ti=1,20000\tdo\tredis.call('XADD','stream',i,'f','v')end 0",
        "XGROUP CREATE stream g 0",
        "XREADGROUP GROUP g c STREAMS stream >",
    ],
}
GEO = "WITHCOORD|WITHDIST|WITHHASH|COUNT 1 ANY|ASC|DESC"
EXPIRY = "EX 999|PX 999999|EXAT 9999999999|PXAT 9999999999999"
REQUESTS = f"""
MGET,EXISTS,TOUCH,WATCH,DEL,UNLINK {{string|k%}}
MSET,MSETNX {{k v}}
MSETEX N {{k v}}
MSETEX 1 k v {{NX|XX|KEEPTTL|{EXPIRY}}}
SET string v {{NX|XX|GET|IFEQ v|IFNE v|KEEPTTL|{EXPIRY}}}
GETEX string {{PERSIST|{EXPIRY}}}
DELEX string {{IFEQ v|IFNE v}}
EXPIRE,PEXPIRE,EXPIREAT,PEXPIREAT string 9999999999999 {{NX|XX|GT|LT}}
COPY string k {{REPLACE}}
RESTORE k 0 x {{REPLACE|ABSTTL|IDLETIME 1|FREQ 1}}
LCS string string {{LEN|IDX|MINMATCHLEN 1|WITHMATCHLEN}}
BITCOUNT,BITPOS string 1 1 {{BYTE|BIT}}
BITFIELD,BITFIELD_RO string {{GET u8 %|SET u8 % 1|INCRBY u8 % 1|OVERFLOW SAT}}
BITOP AND,ONE,DIFF k string {{string|none|k%}}
PFADD hll {{a|a%}}
PFCOUNT,PFMERGE hll {{hll|none|k%}}
HMGET,HDEL hash {{m49999|m%}}
HSET,HMSET hash {{m49999 %|m% w}}
HGETDEL hash FIELDS N {{m49999|m%}}
HSETEX hash FIELDS N {{m49999 %|m% w}}
HSETEX hash {{FNX|FXX|KEEPTTL}} FIELDS 1 f v
HSCAN hash 0 {{MATCH *x|COUNT 9|NOVALUES}}
HRANDFIELD hash 1 {{WITHVALUES}}
KV.RANGE hash - + {{REV|LIMIT 1}}
SMISMEMBER,SADD,SREM set {{m49999|m%}}
SSCAN set 0 {{MATCH *x|COUNT 9}}
SINTER,SUNION,SDIFF set {{set|none|k%}}
SINTERSTORE,SUNIONSTORE,SDIFFSTORE k set {{set|none}}
SINTERCARD N {{set}}
SINTERCARD 1 set {{LIMIT 0}}
ZMSCORE,ZREM zset {{m49999|m%}}
ZADD zset {{NX|XX|GT|LT|CH|INCR|% m49999|-% m%}} 1 m
ZSCAN zset 0 {{MATCH *x|COUNT 9}}
ZRANGE,ZREVRANGE,ZRANGEBYSCORE,ZREVRANGEBYSCORE zset 0 9 {{BYSCORE|REV|LIMIT 0 1|WITHSCORES}}
ZRANGE,ZRANGEBYLEX,ZREVRANGEBYLEX zset - + {{BYLEX|LIMIT 0 1}}
ZRANGESTORE k zset 0 9 BYSCORE {{REV|LIMIT 0 1}}
ZRANK,ZREVRANK,ZRANDMEMBER zset 1 {{WITHSCORE|WITHSCORES}}
ZINTER,ZUNION,ZDIFF,ZINTERCARD N {{zset}}
ZINTER,ZUNION,ZDIFF,ZINTERCARD 1 zset {{WEIGHTS 1|AGGREGATE MIN|WITHSCORES|LIMIT 0}}
ZINTERSTORE,ZUNIONSTORE,ZDIFFSTORE k N {{zset}}
ZMPOP N {{zset|k%}} MIN
ZMPOP 1 zset MIN {{COUNT 1}}
BZMPOP 0.01 N {{none|k%}} MIN
BLPOP,BRPOP,BZPOPMIN,BZPOPMAX {{none|k%}} 0.01
LMPOP N {{list|k%}} LEFT
LMPOP 1 list LEFT {{COUNT 1}}
BLMPOP 0.01 N {{none|k%}} LEFT
LPUSH,RPUSH,LPUSHX,RPUSHX list {{a}}
LPOS list a {{RANK 1|COUNT 0|MAXLEN 0}}
SORT,SORT_RO list {{BY w*|BY w|LIMIT 0 1|GET #|GET w|GET w*|ASC|DESC|ALPHA|STORE k}}
GEOADD geo {{NX|XX|CH|1.% 9 m49999|2 2 m%}} 1 1 m
GEOPOS,GEOHASH geo {{m49999|m%}}
GEORADIUS,GEORADIUS_RO geo 1 50 1 m {{{GEO}|STORE geo|STOREDIST k}}
GEORADIUSBYMEMBER,GEORADIUSBYMEMBER_RO geo m1 1 m {{{GEO}|STORE geo|STOREDIST k}}
GEOSEARCH geo BYRADIUS 1 m {{FROMMEMBER m49999|FROMMEMBER m%|FROMLONLAT 1 1}}
GEOSEARCH geo FROMMEMBER m1 {{BYRADIUS 1 m|BYBOX 1 1 m|{GEO}}}
GEOSEARCHSTORE geo geo BYRADIUS 1 m FROMMEMBER m1 {{FROMMEMBER m49999|STOREDIST}}
XADD stream {{NOMKSTREAM|KEEPREF|MAXLEN 9|MINID 9|LIMIT 9}} * f v
XADD stream * {{f v}}
XTRIM stream MAXLEN ~ 9 {{LIMIT 9|KEEPREF}}
XACK stream g {{9|%}}
XDEL stream {{9|%}}
XDELEX stream DELREF,ACKED IDS N {{9|%}}
XACKDEL stream g DELREF,ACKED IDS N {{9|%}}
XDELEX stream {{KEEPREF|IDS 1 9}}
XCLAIM stream g d 0 9 {{9|%|IDLE 1|TIME 1|RETRYCOUNT 1|FORCE|JUSTID|LASTID 1}}
XAUTOCLAIM stream g d 0 0 {{COUNT 9|JUSTID}}
XGROUP CREATE,SETID stream h 0 {{MKSTREAM|ENTRIESREAD 1}}
XINFO STREAM stream FULL {{COUNT 1}}
XPENDING stream g {{IDLE 1}} - + 1
XRANGE,XREVRANGE stream - + {{COUNT 1}}
XREAD {{COUNT 1|BLOCK 1}} STREAMS stream 0
XREAD BLOCK 1 STREAMS {{stream|k%}} {{0|$|+}}
XREADGROUP GROUP g c {{GROUP g c|COUNT 1|NOACK}} STREAMS stream 0
XREADGROUP GROUP g c,d BLOCK 1 STREAMS {{stream}} {{0|>}}
HMGET fat_hash {{f|g}}
SINTER,SUNION,SDIFF,SMISMEMBER fat_set {{fat_set}}
ZINTER,ZUNION N {{fat_set}}
SORT fat_set ALPHA {{GET #|GET *}}
XCLAIM fat_stream g d 0 {{1}} FORCE,JUSTID
XREAD STREAMS {{fat_stream}} {{0|+}}
XREADGROUP GROUP g c STREAMS {{fat_stream}} {{0}}
XSETID stream 99999 {{ENTRIESADDED 99999|MAXDELETEDID 1}}
EVAL,EVAL_RO return N,0 {{k|k%}}
SCRIPT EXISTS,FLUSH {{{"a" * 40}|SYNC}}
FLUSHDB,FLUSHALL {{SYNC|ASYNC}}
SCAN 0 {{MATCH *x|COUNT 9|TYPE x}}
KV.SCAN k {{FROM k|TO k|REV|AFTER k|LIMIT 1|WITHVALUES}}
KV.GET,KV.DEL string {{LEVEL one|META|VERSION 1.0@00000001}}
KV.PUT k v {{LEVEL one|META|KEEPTTL|{EXPIRY}}}
KV.CONSISTENCY {{READ one|WRITE one}}
MEMORY USAGE string {{SAMPLES 1}}
HELLO 3 {{AUTH default x|SETNAME n}}
INFO {{all|server|s%}}
CLIENT KILL ID 99999 {{ID 99999|TYPE pubsub|USER default|ADDR a|LADDR a|MAXAGE 9|SKIPME yes}}
CLIENT LIST ID {{%}}
CLIENT TRACKING ON {{OPTIN|OPTOUT|NOLOOP}}
COMMAND DOCS,INFO {{client|c%}}
COMMAND GETKEYS MGET,SORT {{STORE k}}
CONFIG GET {{*|c%}}
CONFIG SET {{slowlog-max-len 9|hash-max-listpack-entries 9|notify-keyspace-events g}}
SUBSCRIBE,PSUBSCRIBE,SSUBSCRIBE,UNSUBSCRIBE,PUNSUBSCRIBE,SUNSUBSCRIBE {{c|c%}}
PUBSUB NUMSUB,SHARDNUMSUB {{c|c%}}
"""


def variants(line: str) -> list[str]:
    """The line with each choice among its alternatives, and among words that commas separate."""
    choice = re.search(r"\S+,\S+|(?<={)[^}]*\|[^}]*", line)
    if not choice:
        return [line]
    before, after = line[: choice.start()], line[choice.end() :]
    return [variant for one in re.split("[,|]", choice[0]) for variant in variants(before + one + after)]


def bulks(words: Iterable[str]) -> str:
    return "".join(f"${len(word)}\r\n{word}\r\n" for word in words)


def encode(line: str, count: int) -> bytes:
    parts, total = [], 0
    for at, part in enumerate(re.split("[{}]", line)):
        words = [str(count) if word == "N" else word for word in part.split(" ") if word]
        total += len(words) * (count if at % 2 else 1)
        if "%" not in part:
            parts.append(bulks(words) * (count if at % 2 else 1))
            continue
        for digits in range(1, len(str(count)) + 1):
            pieces = bulks(word.replace("%", "%" * digits) for word in words).split("%" * digits)
            parts += (str(i).join(pieces) for i in range(10 ** (digits - 1), min(10**digits, count + 1)))
    return f"*{total}\r\n{''.join(parts)}".encode()


class Node:
    def __init__(self, options: argparse.Namespace, flags: list[str]) -> None:
        self.options, self.folder = options, tempfile.TemporaryDirectory()
        command = [options.binaries / "replica", "--single", "--data-dir", self.folder.name, *flags]
        for offset, flag in enumerate(["--resp-addr", "--http-addr", "--addr"]):
            command += [flag, f"127.0.0.1:{options.port + offset}"]
        settings = {"KV__SERVER__SHARDS": "1", "KV__LIMITS__REQUEST_DEADLINE": "60s"}
        settings["KV__LIMITS__MEMORY_BYTES_MAX"] = f"{MEMORY_MB_MAX}MiB"
        self.process = subprocess.Popen(command, env=settings, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        while self.process.poll() is None:
            try:
                if self.call(b"DEL k\r\n") == b":0\r\n":
                    return
            except ConnectionError:
                time.sleep(0.1)
        sys.exit(f"the node did not start; check that the three ports from {options.port} are free")

    def usage(self) -> tuple[float, int]:
        """Its processor seconds so far, and its megabytes."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(fields[21]) // 256

    def call(self, request: bytes) -> bytes | None:
        """The beginning of the reply, or None if the node exceeds the limits first. Meanwhile, another client sends PING."""
        address, (start, _) = ("127.0.0.1", self.options.port), self.usage()
        last_pong, self.stall = start, 0.0
        with socket.create_connection(address) as client, socket.create_connection(address) as other:
            client.sendall(request)
            other.sendall(b"PING\r\n")
            while True:
                has_reply = select.select([client], [], [], 0.05)[0]
                seconds, megabytes = self.usage()
                self.stall = max(self.stall, seconds - last_pong)
                if has_reply:
                    return client.recv(80)
                if seconds - start > self.options.seconds_max or megabytes > MEMORY_MB_MAX:
                    return None
                if select.select([other], [], [], 0)[0] and other.recv(80):
                    last_pong = seconds
                    other.sendall(b"PING\r\n")

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
        self.folder.cleanup()


def measure(options: argparse.Namespace, flags: list[str], lines: list[str]) -> int:
    """Returns how many of the requests exceeded the limits."""
    node, failures = Node(options, flags), 0
    fills = {key: [encode(line, ELEMENTS) for line in fill] for key, fill in KEYS.items()}
    try:
        for line in lines:
            if not re.search(options.only, " ".join([*flags, line])):
                continue
            node.call(b"FLUSHDB\r\n")
            for key in KEYS.keys() & re.findall(r"\w+", line):
                for request in fills[key]:
                    node.call(request)
            repeated = " ".join(re.findall("{(.*?)}", line)).split()
            request = encode(line, (options.arguments - len(line.split())) // len(repeated))
            start, _ = node.usage()
            reply = node.call(request)
            end, megabytes = node.usage()
            if not reply or end - start >= options.seconds_shown:
                cost = f"{end - start:5.2f} s, stall {node.stall:5.2f} s, {megabytes:4} MB"
                print(cost, *flags, line, "->", reply, flush=True)
            failures += node.stall > options.seconds_max / 2 or megabytes > MEMORY_MB_MAX
            if not reply or megabytes > MEMORY_MB_MAX / 4:
                node.stop()
                node = Node(options, flags)
    finally:
        node.stop()
    return failures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("binaries", type=Path)
    parser.add_argument("--arguments", type=int, default=1 << 20)
    parser.add_argument("--only", default="")
    parser.add_argument("--port", type=int, default=23100)
    parser.add_argument("--seconds-max", type=float, default=10)
    parser.add_argument("--seconds-shown", type=float, default=0.5)
    options = parser.parse_args()
    lines = [it for line in REQUESTS.strip().splitlines() for it in variants(line)]
    failures = measure(options, [], [line for line in lines if not line.startswith("X")])
    failures += measure(options, ["--serial"], lines)
    print(f"{failures} requests went beyond the limits")
    sys.exit(failures > 0)


if __name__ == "__main__":
    main()
