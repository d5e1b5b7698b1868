package auth

import "time"

// Limits of password files. They keep an entry in a file from overloading the node.
const (
	// maxPasswordBytes is longer than any real password. Each byte must be hashed.
	maxPasswordBytes = 4096
	// maxUserFileBytes is enough for several million users.
	maxUserFileBytes = 1 << 30
	// maxIterations is the largest number of iterations of PBKDF2. They take some seconds.
	maxIterations = 10_000_000
	// maxArgonKiB (256 MiB), maxArgonPasses and maxArgonThreads are far above all
	// recommendations.
	maxArgonKiB     = 256 << 10
	maxArgonPasses  = 16
	maxArgonThreads = 16
	// maxBcryptCost is the largest cost of bcrypt. It takes some five seconds.
	maxBcryptCost = 16
	// minSumBytes is the shortest hash: a shorter one could be guessed. maxSumBytes is the
	// size of the largest digest.
	minSumBytes = 16
	maxSumBytes = 64
	// maxHashBytes is more than the text of any hash with such a salt and sum.
	maxHashBytes = 512
	// maxKnownPasswords is how many verified passwords are remembered (≈ 40 bytes each).
	maxKnownPasswords = 1 << 20
	// rehashTimeout is how long Load may compute hashes to find passwords that only have a new salt.
	rehashTimeout = 5 * time.Second
	// maxWaitingLogins is how many logins may wait for a processor (≈ 8 KiB each). No machine
	// can compute so many hashes within the 10 s that a login may take. If there are more,
	// the last login of the address with the most of them is refused.
	maxWaitingLogins = 4096

	// These are the parameters of hashes from "shoal user": OWASP's recommendations of 2023.
	// A hash takes 20 to 200 ms.
	argonKiB         = 19 << 10
	argonPasses      = 2
	pbkdf2Iterations = 210_000
	bcryptCost       = 10
)
