# Lines of shell that people type, each run with Debian's redis-cli and with ours, at a redis-server
# of its own whose port is $P. What they print and how they end must be the same.

redis-cli -p $P set a b
redis-cli -p $P get a
redis-cli -p $P get none
redis-cli -p $P --no-raw get none
redis-cli -p $P --no-raw get a
redis-cli -p $P --no-raw incr n; redis-cli -p $P del n
redis-cli -p $P get
redis-cli -p $P ''
redis-cli -p $P -e get; echo $?
redis-cli -p $P info nosuch | xxd
redis-cli -p $P info replication | grep role | xxd
redis-cli -p $P cluster info
redis-cli -p $P cluster nodes
redis-cli -p $P client list | wc -l
redis-cli -p $P memory doctor
redis-cli -p $P latency doctor
redis-cli -p $P lolwut version 1 | head -3
redis-cli -p $P config get save

# Bytes
printf '\377\376\000\r\n' | redis-cli -p $P -x set image; redis-cli -p $P get image | xxd
redis-cli -p $P --no-raw get image; redis-cli -p $P --csv get image; redis-cli -p $P --json get image | xxd; redis-cli -p $P --quoted-json get image
redis-cli -p $P set "$(printf 'K\344se')" "$(printf '\344')"; redis-cli -p $P keys 'K*' | xxd; redis-cli -p $P --scan --pattern 'K*' | xxd
redis-cli -p $P -D '' --raw dump image | redis-cli -p $P -x restore copy 0; redis-cli -p $P get copy | xxd; redis-cli -p $P del copy
redis-cli -p $P -D '' --raw dump image | redis-cli -p $P -X tag restore copy 0 tag replace; redis-cli -p $P get copy | xxd; redis-cli -p $P del copy
redis-cli -p $P setrange long 3000000 'ab"c'; redis-cli -p $P get long | md5sum; redis-cli -p $P --no-raw get long | md5sum
redis-cli -p $P --csv get long | md5sum; redis-cli -p $P --json get long | md5sum; redis-cli -p $P -D '' get long | md5sum; redis-cli -p $P del long
redis-cli -p $P --quoted-input set '"\x00\x01"' v; redis-cli -p $P --quoted-input get '"\x00\x01"'; redis-cli -p $P --quoted-input del '"\x00\x01"'
redis-cli -p $P --quoted-input get '"x'
redis-cli -p $P -x set empty </dev/null; redis-cli -p $P strlen empty

# Forms
redis-cli -p $P rpush l a b c; redis-cli -p $P lrange l 0 -1; redis-cli -p $P -d , lrange l 0 -1; redis-cli -p $P -D '' lrange l 0 -1
redis-cli -p $P --csv lrange l 0 -1; redis-cli -p $P --json lrange l 0 -1; redis-cli -p $P --no-raw lrange l 0 -1; redis-cli -p $P --no-raw lrange l 5 6
redis-cli -p $P hset h f 1; redis-cli -p $P -3 hgetall h; redis-cli -p $P -3 --no-raw hgetall h; redis-cli -p $P --json hgetall h; redis-cli -p $P -3 --csv hgetall h
redis-cli -p $P zadd z 1.1 a 2 b; redis-cli -p $P -3 --no-raw zrange z 0 -1 withscores; redis-cli -p $P --json zrange z 0 -1 withscores
redis-cli -p $P --no-raw command info get set nosuch
redis-cli -p $P -3 --no-raw command info get set nosuch
redis-cli -p $P -3 --no-raw command docs get
redis-cli -p $P --json command docs get
redis-cli -p $P --no-raw eval 'return {1,2,{3,"a",{err="x"}}}' 0
redis-cli -p $P -3 --no-raw debug protocol map; redis-cli -p $P -3 debug protocol map; redis-cli -p $P --json debug protocol map
redis-cli -p $P -3 --no-raw debug protocol set; redis-cli -p $P -3 --no-raw debug protocol verbatim; redis-cli -p $P -3 --no-raw debug protocol true
FAKETTY=1 redis-cli -p $P lrange nolist 0 -1

# Who and where
redis-cli -p 1 ping
redis-cli -s /nosuch ping
redis-cli -p $P -n 99 ping
redis-cli -p $P -n 3 set d 3; redis-cli -p $P -n 3 get d; redis-cli -u redis://127.0.0.1:$P/3 get d
redis-cli -p $P -a not-needed ping
redis-cli -p $P -a "" --no-auth-warning ping
redis-cli -p $P -a not-needed --scan
redis-cli -p $P --no-auth-warning -u redis://u:p@127.0.0.1:$P ping
redis-cli -u http://x ping
redis-cli -p $P config set requirepass pw; redis-cli -p $P ping
REDISCLI_AUTH=pw redis-cli -p $P ping
echo pw | redis-cli -p $P --askpass ping
redis-cli -p $P --user default --pass pw --no-auth-warning config set requirepass ""
redis-cli -p $P --user default ping

# Options that do not go together, and such as there are not
redis-cli -p $P --bogus
redis-cli -p $P -X
redis-cli -p $P -x -X t set a t
redis-cli -p $P -2 -3 ping
redis-cli -p $P -c -s /x ping
redis-cli -p $P --show-pushes x ping
printf v | redis-cli -p $P -X t set a t; redis-cli -p $P get a
printf v | redis-cli -p $P -X t set a u

# Again and again
redis-cli -p $P -r 3 incr m
redis-cli -p $P -r 3 -i 0.01 incr m
redis-cli -p $P -r 0 incr m
redis-cli -p $P -r -1 ping | head -3

# Line by line
printf 'set a 1\nget a\nincr a\nfoo\n\n "unbalanced\nget a\nquit\nget a\n' | redis-cli -p $P
printf 'select 3\nset q 1\nmulti\nset q 2\nget q\nexec\nflushdb\n' | redis-cli -p $P
printf '3 incr n\n0 incr n\n-1 incr n\ndel n\n' | redis-cli -p $P
printf ':set nohints\n:set x\n:foo\n' | redis-cli -p $P
printf 'connect 127.0.0.1 1\nget a\nconnect 127.0.0.1 %s\nget a\n' $P | redis-cli -p $P
printf 'multi\nget a\nreset\nget a\n' | redis-cli -p $P --no-raw
printf 'multi\nselect 5\ndiscard\nclient info\n' | redis-cli -p $P | grep -o ' db=[0-9]*'
printf 'hello 3\nhgetall nosuch\nhello 2\nhgetall nosuch\n' | redis-cli -p $P --no-raw | tail -2
printf 'client tracking on\nget a\nset a 5\nget a\n' | redis-cli -3 -p $P --no-raw --show-pushes yes

# Without an end
(redis-cli -p $P monitor >seen & p=$!; until grep -qs OK seen; do sleep 0.01; done; /usr/bin/redis-cli -p $P set "a b" 'x"y'; until grep -qs set seen; do sleep 0.01; done; kill $p; wait $p; sed 's/^[0-9.]* //; s/:[0-9]*\]/]/' seen)
(redis-cli -p $P subscribe c >seen & p=$!; until /usr/bin/redis-cli -p $P publish c hello | grep -q 1; do sleep 0.01; done; until grep -qs hello seen; do sleep 0.01; done; kill $p; wait $p; cat seen)
(redis-cli -p $P -3 --no-raw subscribe c >seen & p=$!; until /usr/bin/redis-cli -p $P publish c hello | grep -q 1; do sleep 0.01; done; until grep -qs hello seen; do sleep 0.01; done; kill $p; wait $p; cat seen)
(redis-cli -p $P blpop bl 0 & p=$!; /usr/bin/redis-cli -p $P rpush bl v >/dev/null; wait $p)
redis-cli -p $P subscribe

# Instead of a command
redis-cli -p $P --scan --pattern 'a' | sort
redis-cli -p $P --no-raw --scan | sort
redis-cli -p $P --scan --quoted-pattern '"\x61"'; redis-cli -p $P --scan --quoted-pattern '"\x61'
redis-cli -p $P --bigkeys | grep -v "so far" | sort
redis-cli -p $P --memkeys --pattern a | grep -v found | sort
redis-cli -p $P --memkeys-samples 3 --pattern a | grep -v found | sort
redis-cli -p $P --hotkeys
redis-cli -p $P config set maxmemory-policy allkeys-lfu; redis-cli -p $P --hotkeys --pattern nosuch
printf 'SET a 1\r\nGET a\r\n' | redis-cli -p $P --pipe
printf 'SET a 1\r\nFOO\r\n' | redis-cli -p $P --pipe 2>/dev/null
printf '' | redis-cli -p $P --pipe
redis-cli -p $P --rdb x.rdb 2>/dev/null; head -c 9 x.rdb
redis-cli -p $P --rdb - 2>/dev/null | head -c 9
redis-cli -p $P --latency --csv | tr -d 0-9.; redis-cli -p $P --latency --raw -i 0.1 | tr -d 0-9.; redis-cli -p $P --latency --json -i 0.1 | tr -d 0-9.
redis-cli -p $P help get; redis-cli -p $P help config set; redis-cli -p $P help @string | head -40; redis-cli -p $P help nosuch
redis-cli -p $P shutdown nosave; redis-cli -p $P ping
