# shellcheck shell=bash

#: before shoal pub
fenced '"result"' >/tmp/answer
start_webhook 10.0.0.{1,2,3}
configure "$(fenced '- http:')"

#: after shoal pub
says '"password":"its-password"' cat /tmp/posts
echo 403 >/tmp/status
says '0x8[67]' shoal pub -u sensor-13 -P wrong -q 1 -t devices/sensor-13/temp -m 21.5
