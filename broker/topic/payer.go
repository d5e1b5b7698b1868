package topic

import (
	"crypto/sha256"
	"encoding/binary"
)

// TenantPayer returns the number by which shards and nodes know whose share of a limit a tenant's clients take. It is stored, so
// it must never change.
func TenantPayer(tenant string) uint64 {
	h := sha256.Sum256([]byte("tenant " + tenant))
	return binary.BigEndian.Uint64(h[:])
}

// PayerOf returns who is charged for a client: its tenant, or without one its user, which has this hash.
func PayerOf(client string, user uint64) uint64 {
	if tenant, _ := SplitTenant(client); tenant != "" {
		return TenantPayer(tenant)
	}
	return user
}
