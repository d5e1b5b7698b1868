# shellcheck shell=bash

#: before # exits with 3
shoal history add plant --topic 'plant/#'
publish plant/oven-1 '{"temp": 61.5}'
says ^OK: eval "$(sed -n 's/^    [$] //p' /manual/page.md)"
publish plant/oven-2 '{"temp": 95}'
publish plant/oven-2 '{"temp": 72}'
publish plant/oven-3 '{"temp": "ERR"}'
await says ERR shoal readings 'plant/#'

#: refused # exits with 3
test "${code:?}" = 3
grep -Fx "    $(head -n 1 "${output:?}" | sed -E 's/ at [^)]+/ at 2027-01-04T09:12:40Z/')" /manual/page.md

#: before mkdir -m 700
machine 10.0.0.9
scp -r deploy root@10.0.0.9:
start_webhook 10.0.0.9

#: before systemctl enable
for n in 1 2 3; do await shoal health --http-addr https://10.0.0.$n:18083 --http-token-file shoal-watch/token; done

#: after systemctl enable
tick() { ssh root@10.0.0.9 systemctl start shoal-watch; }
# posted TEXT wants these headlines since its last call.
posted() {
	says "^$1\$" jq -rs 'map(.text | split(" (")[0]) | join(", ")' /tmp/posts
	cat /tmp/posts
	: >/tmp/posts
}
ssh root@10.0.0.9 'systemd-analyze verify /etc/systemd/system/shoal-watch.* 2>&1' | fails grep shoal-watch
tick
posted 'Shoal is well'

# A warning is told once, and a name in it stays text.
# shellcheck disable=SC2016 # it must not be expanded
name='a"b\c $(id) %s ``` <!here>'
shoal user add "$name" --expires 1d
ssh root@10.0.0.3 systemctl stop shoal
await says ^warning shoal health
await says '<!here>' shoal health
tick
tick
text=${name//\`/‘}
jq -r .text /tmp/posts | grep -F "${text/</‹}"
posted 'Shoal needs action'

# The warning hides no outage.
ssh root@10.0.0.2 systemctl kill shoal
await says ^critical shoal health
tick
posted 'Shoal needs action at once'

# What the chat has not accepted comes later, even if all is well by then.
ssh root@10.0.0.1 systemctl kill shoal
for status in 500 302; do
	echo $status >/tmp/status
	fails tick
done
each_node systemctl start --no-block shoal
each_node systemctl start shoal
await_cluster
rm /tmp/status
tick
tick
posted 'Shoal gives no answer, Shoal is well'

#: refused --only-problems
printed '^PROBLEM: 1 of 3 outside'

#: after --wait 1s
printed '^PROBLEM: 1 of 3 outside'

#: after Plant readings
printed '^2 "Plant readings" - PROBLEM: 1 of 3 outside'
