package userfile

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// EMQXHash is EMQX's password_hash_algorithm. Its hashes are bare digits that do not name it. The
// zero value means that it is unknown.
type EMQXHash struct {
	algorithm  string // as package auth calls it, or plain or bcrypt
	salt       string // prefix, suffix or disable
	iterations int    // of PBKDF2; 0 for a single digest
}

var (
	digestOption = lazyregexp.New(`^(plain|md5|sha1?|sha256|sha512):(prefix|suffix|disable)$`)
	pbkdf2Option = lazyregexp.New(`^pbkdf2:(md5|sha1?|sha224|sha256|sha384|sha512):([1-9]\d{0,7})$`)
	// digestNames are by the number of hexadecimal digits.
	digestNames = map[int]string{32: "md5", 40: "sha1", 64: "sha256", 128: "sha512"}
)

// ParseEMQXHash reads sha256:suffix, pbkdf2:sha256:4096 or bcrypt.
func ParseEMQXHash(text string) (h EMQXHash, err error) {
	text = strings.ToLower(text)
	if m := digestOption.FindStringSubmatch(text); m != nil {
		h = EMQXHash{algorithm: m[1], salt: m[2]}
	} else if m := pbkdf2Option.FindStringSubmatch(text); m != nil {
		h = EMQXHash{algorithm: m[1], iterations: number(m[2])}
	} else if h.algorithm = text; text != "bcrypt" {
		return EMQXHash{}, errors.New("want plain, md5, sha, sha256 or sha512 with :prefix, :suffix or :disable for the salt, or a form such as pbkdf2:sha256:4096")
	}
	if h.algorithm == "sha" {
		h.algorithm = "sha1"
	}
	return h, nil
}

// isDigest reports whether a text has the form of a bare hash. A random password may have it too.
func isDigest(text string) bool {
	return digestNames[len(text)] != "" && strings.Trim(text, "0123456789abcdefABCDEF") == ""
}

// isHashed reports whether what a file calls a password is a hash.
func (h EMQXHash) isHashed(password, salt string) bool {
	return password != "" && salt != "" || h.algorithm != "" && h.algorithm != "plain" && isDigest(password)
}

// setSecret gives a user a hash: one that names its kind, or one of EMQX.
func (h EMQXHash) setSecret(u *User, hash, salt string) error {
	if h.salt == "disable" {
		salt = ""
	}
	if h.algorithm == "plain" {
		password, ok := strings.CutSuffix(hash, salt)
		if h.salt == "prefix" {
			password, ok = strings.CutPrefix(hash, salt)
		}
		if u.Password = password; !ok || password == "" {
			return errors.New("want the password, with the salt as its " + h.salt)
		}
		return nil
	}
	if strings.HasPrefix(hash, "$") {
		u.Hashes = append(u.Hashes, hash)
		return nil
	}
	sum, err := hex.DecodeString(hash)
	likely := digestNames[len(hash)]
	switch {
	case err == nil && h.iterations > 0:
		hash = auth.PBKDF2Hash(h.algorithm, h.iterations, []byte(salt), sum)
	case err != nil || likely == "":
		return errors.New("the hash is of no known kind; a plain password belongs under password, and has no salt")
	case h.algorithm == "":
		return missingOption{fmt.Errorf("the file has hashes, but does not say how they were made, or where the salt goes. Look up password_hash_algorithm in EMQX, and give it with --emqx-hash, such as %s:suffix, %[1]s:prefix or pbkdf2:%[1]s:4096", likely)}
	case h.algorithm != likely:
		return fmt.Errorf("the hash has the length of %s, not of %s", likely, h.algorithm)
	default:
		hash = auth.SaltedHash(h.algorithm, h.salt == "prefix", []byte(salt), sum)
	}
	u.Hashes = append(u.Hashes, hash)
	return nil
}

func (c *collector) noteSuperuser(u User) {
	c.note(u.Line, u.Name, "is_superuser is not carried over: the access rules apply to this user too. shoal rule add --user can allow it everything")
}

func (c *collector) noteEMQXRules() {
	c.note(0, "", "EMQX's bans and access rules are not carried over. Set them with shoal ban and shoal rule before clients move: without rules, users may use every topic")
}

var errByClientID = errors.New("EMQX finds this password by Client Identifier, and Shoal by user name: add the user with shoal user add --client-id, and let the client send that name")

// readEMQX4 reads what "emqx_ctl data export" of EMQX 4 writes. Its list "users" has the accounts of
// the dashboard, which are no MQTT users.
func readEMQX4(c *collector, members map[string]node) {
	c.Format = "an export of EMQX 4"
	c.noteEMQXRules()
	for _, list := range []string{"auth_mnesia", "auth_username", "auth_clientid"} {
		for _, n := range members[list].children() {
			var e struct {
				Login, Username, ClientID, Type, Password string
				IsSuperuser                               any `json:"is_superuser"`
			}
			err := n.decode(&e)
			u := User{Line: n.line}
			switch u.Name = e.Login + e.Username + e.ClientID; {
			case c.err != nil:
				return
			case err != nil:
			case e.Type == "clientid" || e.ClientID != "":
				err = errByClientID
			default:
				err = setEMQX4Secret(&u, e.Password)
			}
			c.add(u, err)
			if isSuperuser, _ := parseYesNo(fmt.Sprint(e.IsSuperuser)); isSuperuser {
				c.noteSuperuser(u)
			}
		}
	}
}

// setEMQX4Secret reads base64 of a salt of four bytes, if there is one, and a digest in hexadecimal
// digits. Early versions write an unsalted digest without base64.
func setEMQX4Secret(u *User, text string) error {
	const saltBytes = 4
	if _, err := hex.DecodeString(text); err != nil {
		decoded, _ := base64.StdEncoding.DecodeString(text)
		text = string(decoded)
	}
	var salt string
	if digestNames[len(text)-saltBytes] != "" {
		salt, text = text[:saltBytes], text[saltBytes:]
	}
	if _, err := hex.DecodeString(text); err != nil || digestNames[len(text)] == "" {
		return errors.New("the password is not a hash of MD5, SHA-1, SHA-256 or SHA-512")
	}
	return EMQXHash{algorithm: digestNames[len(text)], salt: "prefix"}.setSecret(u, text, salt)
}
