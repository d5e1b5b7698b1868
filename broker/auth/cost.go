package auth

import (
	"time"

	"golang.org/x/crypto/bcrypt"
)

// The processor times of one step of each slow hash, roughly: see BenchmarkHashTime.
const (
	argonKiBTime    = 800 * time.Nanosecond
	iterationTime   = 500 * time.Nanosecond
	bcryptRoundTime = 65 * time.Microsecond
)

// HashTime estimates the processor time that the check of a password takes. It is 0 for a fast or invalid hash.
func HashTime(stored string) time.Duration {
	parsed, err := parseStored(stored)
	if err != nil {
		return 0
	}
	switch h := parsed.(type) {
	case *argon2Hash:
		return time.Duration(h.kib) * time.Duration(h.passes) * argonKiBTime
	case *pbkdf2Hash:
		return time.Duration(h.iterations) * iterationTime
	case *scramHash:
		return time.Duration(h.Iters) * iterationTime
	case bcryptHash:
		cost, _ := bcrypt.Cost(h) // parseBcrypt has checked it
		return bcryptRoundTime << cost
	}
	return 0
}
