# shellcheck shell=bash

#: after shoal sub -u acme-app
printed '^devices/acme-plc-7/temp 21.5'

#: after shoal retained list
printed 'acme/devices/acme-plc-7/temp'

#: after shoal tenant remove acme --force
printed 'is removed, with 3 users'
fails shoal user show acme-plc-7
