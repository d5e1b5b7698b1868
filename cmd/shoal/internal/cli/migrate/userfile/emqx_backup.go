package userfile

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

const (
	// emqxTable is the Mnesia table of EMQX's built-in database of passwords.
	emqxTable = "emqx_authn_mnesia"
	// emqxChain is the group of the users that all MQTT listeners accept.
	emqxChain = "mqtt:global"
	// maxEMQXConfigBytes is far more than a cluster.hocon has.
	maxEMQXConfigBytes = 16 << 20
	// A table of users may be smallTableBytes, and tableRatio times the archive. Hashes and salts are
	// random, so real ones shrink far less.
	smallTableBytes = 16 << 20
	tableRatio      = 40
)

// readEMQXBackup reads the archive that "emqx ctl data export" writes since EMQX 5.1.
func readEMQXBackup(c *collector, data []byte, hash EMQXHash) error {
	c.Format = "a backup of EMQX"
	config, err := inspectEMQX(c, data)
	if err != nil {
		return err
	}
	settings := builtInDatabase(config)
	if hoconValue(settings, "user_id_type") == "clientid" {
		return errByClientID
	}
	if hash.algorithm == "" {
		if hash, err = configuredHash(settings); err != nil {
			return errors.New("its cluster.hocon names no hash that Shoal knows. Look up password_hash_algorithm in EMQX, and give it with --emqx-hash")
		}
	}
	c.noteEMQXRules()
	table, err := openEMQXTable(data)
	if err != nil {
		return err
	}
	count := 0
	for fields, err := range mnesiaRecords(table, emqxTable) {
		if err != nil || c.err != nil {
			return err
		}
		count++
		u := User{Line: count}
		if len(fields) < 5 { // {{Group, User}, Hash, Salt, IsSuperuser}
			c.refuse(count, "", errors.New("the record has an unknown form"))
			continue
		}
		if u.Name = fields[1]; fields[0] != emqxChain {
			c.refuse(count, u.Name, fmt.Errorf("EMQX accepts this user only at %.60q, and Shoal would accept it at all listeners", fields[0]))
			continue
		}
		err := hash.setSecret(&u, fields[2], fields[3])
		if c.add(u, err); fields[4] == "true" {
			c.noteSuperuser(u)
		}
	}
	return nil
}

// inspectEMQX checks the whole archive, and returns only the configuration, which may come after the users.
func inspectEMQX(c *collector, data []byte) (config string, err error) {
	unzipped, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return "", fmt.Errorf("the archive is damaged: %w", err)
	}
	limited := &io.LimitedReader{R: unzipped, N: MaxBytes}
	archive := tar.NewReader(limited)
	for isFirst, hasTable := true, false; ; isFirst = false {
		entry, err := archive.Next()
		var contents []byte
		switch {
		case err != nil && isFirst:
			return "", errors.New("is compressed with gzip, but is no backup of EMQX: unpack it")
		case errors.Is(err, io.EOF) && !hasTable:
			return "", errors.New("is an archive without mnesia/" + emqxTable + ": want the file that emqx ctl data export writes")
		case errors.Is(err, io.EOF):
			if _, err = io.Copy(io.Discard, limited); err == nil { // gzip's checksum is at the end
				return config, nil
			}
		case err != nil:
		case entry.Size > limited.N:
			return "", fmt.Errorf("is larger than %d bytes when unpacked", MaxBytes)
		case path.Base(entry.Name) == emqxTable:
			if hasTable = true; entry.Size > smallTableBytes+tableRatio*int64(len(data)) {
				return "", fmt.Errorf("its table of users unpacks to %d bytes, more than %d times the archive: want the file that emqx ctl data export writes", entry.Size, tableRatio)
			}
		case path.Base(entry.Name) == "cluster.hocon" && config == "":
			if entry.Size > maxEMQXConfigBytes {
				return "", fmt.Errorf("its cluster.hocon is larger than %d bytes when unpacked", maxEMQXConfigBytes)
			}
			contents, err = io.ReadAll(archive)
			config = string(contents)
		case path.Base(entry.Name) == emqxTable+"_ns":
			c.note(0, "", "users in EMQX's namespaces are not carried over, if there are any")
		}
		if err != nil {
			return "", fmt.Errorf("the archive is damaged or incomplete: %w", err)
		}
	}
}

// openEMQXTable returns the table of users in an archive that inspectEMQX has accepted.
func openEMQXTable(data []byte) (io.Reader, error) {
	unzipped, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	for archive := tar.NewReader(unzipped); ; {
		if entry, err := archive.Next(); err != nil || path.Base(entry.Name) == emqxTable {
			return archive, err
		}
	}
}

var (
	authenticationList = lazyregexp.New(`(?m)^authentication\s*[=:]\s*\[`)
	hoconToken         = lazyregexp.New(`(?s)""".*?"""|"(?:[^"\\]|\\.)*"|[][{}]`)
)

// builtInDatabase returns the settings of the built-in database of passwords from a cluster.hocon as
// EMQX writes it, or "".
func builtInDatabase(config string) string {
	at := authenticationList.FindStringIndex(config)
	if at == nil {
		return ""
	}
	for offset, start, depth := at[1], 0, 0; depth >= 0; {
		token := hoconToken.FindStringIndex(config[offset:])
		if token == nil {
			break
		}
		offset += token[1]
		switch config[offset-1] {
		case '{', '[':
			if depth++; depth == 1 {
				start = offset
			}
		case '}', ']':
			if depth--; depth != 0 {
				continue
			}
			if item := config[start:offset]; strings.Contains(item, "built_in_database") && strings.Contains(item, "password_based") {
				return item
			}
		}
	}
	return ""
}

func hoconValue(settings, key string) string {
	if m := regexp.MustCompile(`\b` + key + `"?\s*[=:]\s*"?(\w+)`).FindStringSubmatch(settings); m != nil {
		return m[1]
	}
	return ""
}

func configuredHash(settings string) (EMQXHash, error) {
	name := hoconValue(settings, "name")
	switch name {
	case "bcrypt":
		return ParseEMQXHash(name)
	case "pbkdf2":
		return ParseEMQXHash(name + ":" + hoconValue(settings, "mac_fun") + ":" + hoconValue(settings, "iterations"))
	}
	return ParseEMQXHash(name + ":" + cmp.Or(hoconValue(settings, "salt_position"), "prefix"))
}
