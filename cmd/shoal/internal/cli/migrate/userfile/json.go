package userfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
)

// node is a valid JSON value, and the line in which it begins.
type node struct {
	text []byte
	line int
}

func (n node) is(bracket byte) bool { return len(n.text) > 0 && n.text[0] == bracket }

// scanner reads values one after the other, and counts lines.
type scanner struct {
	of      node
	decoder *json.Decoder
	counted int // the offset to which of.line refers
	buffer  json.RawMessage
}

func newScanner(of node) *scanner {
	return &scanner{of: of, decoder: json.NewDecoder(bytes.NewReader(of.text))}
}

func (s *scanner) next() (node, error) {
	if err := s.decoder.Decode(&s.buffer); err != nil {
		return node{}, err
	}
	end := int(s.decoder.InputOffset())
	start := end - len(s.buffer)
	return node{s.of.text[start:end], s.lineAt(start)}, nil
}

func (s *scanner) lineAt(offset int) int {
	s.of.line += bytes.Count(s.of.text[s.counted:offset], []byte("\n"))
	s.counted = offset
	return s.of.line
}

// syntaxError says where the value that next could not read goes wrong. It does not quote the text.
func (s *scanner) syntaxError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the JSON ends too early: the file is incomplete")
	}
	offset := int(s.decoder.InputOffset())
	var syntax *json.SyntaxError
	if errors.As(json.Unmarshal(s.of.text[offset:], new(struct{})), &syntax) {
		offset += max(0, int(syntax.Offset)-1)
	}
	return fmt.Errorf("line %d: this is not valid JSON: check the quotes and commas; comments and Markdown are not allowed", s.lineAt(offset))
}

// children returns the members of an object, or the elements of an array with empty keys.
func (n node) children() iter.Seq2[string, node] {
	return func(yield func(string, node) bool) {
		if !n.is('{') && !n.is('[') {
			return
		}
		s := newScanner(n)
		s.decoder.Token()
		for s.decoder.More() {
			var key string
			if n.is('{') {
				token, _ := s.decoder.Token()
				key, _ = token.(string)
			}
			if child, err := s.next(); err != nil || !yield(key, child) {
				return
			}
		}
	}
}

// decode is json.Unmarshal for an entry, with errors for people.
func (n node) decode(into any) error {
	if len(n.text) > maxEntryBytes {
		return errors.New("the entry is larger than 1 MiB")
	}
	if err := checkObjects(n.text); err != nil {
		return err
	}
	return plainJSONError(json.Unmarshal(n.text, into))
}

// checkObjects refuses an entry that is mostly empty objects, which take a hundred times their size in memory.
func checkObjects(text []byte) error {
	const few, minObjectBytes = 8, 12
	objects, inText := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			inText = !inText
		case !inText && c == '{':
			objects++
		}
	}
	if objects > few+len(text)/minObjectBytes {
		return errors.New("the entry has many empty objects")
	}
	return nil
}

// decodeStrictly refuses unknown keys, because they may be meant to restrict a user.
func decodeStrictly(text []byte, into any) error {
	if err := checkObjects(text); err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return plainJSONError(err)
	}
	if d.More() {
		return errors.New("want one value in JSON")
	}
	return nil
}

func plainJSONError(err error) error {
	var wrongType *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &wrongType):
		kind, _, _ := strings.Cut(wrongType.Value, " ")
		return fmt.Errorf("%s has a value of the wrong type (%s)", cmp.Or(wrongType.Field[strings.LastIndex(wrongType.Field, ".")+1:], "the entry"), kind)
	case strings.HasPrefix(err.Error(), "parsing time"):
		return errors.New("want a time such as 2030-01-31T18:00:00Z")
	}
	return fmt.Errorf("%.200s", strings.TrimPrefix(err.Error(), "json: "))
}

// readJSON reads a document of Mosquitto or EMQX 4, or users: in a list, or one after the other.
func readJSON(c *collector, text []byte, emqx EMQXHash) error {
	c.Format = "users in JSON"
	s := newScanner(node{text, 1})
	for isFirst := true; c.err == nil; isFirst = false {
		n, err := s.next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return s.syntaxError(err)
		case n.is('['):
			for _, element := range n.children() {
				if readRecord(c, element, emqx); c.err != nil {
					break
				}
			}
		case isFirst && len(bytes.TrimSpace(text)) == len(n.text):
			return readDocument(c, n, emqx)
		default:
			readRecord(c, n, emqx)
		}
	}
	return nil
}

// readDocument reads a file that is one object.
func readDocument(c *collector, n node, emqx EMQXHash) error {
	members := map[string]node{}
	for key, value := range n.children() {
		if members[key] = value; len(members) > maxColumns {
			return errors.New("is not a list of users: the object has too many keys")
		}
	}
	switch {
	case members["clients"].is('['), members["defaultACLAccess"].is('{'):
		return readDynamicSecurity(c, members)
	case members["auth_mnesia"].is('['), members["auth_username"].is('['):
		readEMQX4(c, members)
	case members["data"].is('[') && members["meta"].is('{'):
		return errors.New("is an answer of EMQX's API, which has no passwords: import the file that emqx ctl data export writes")
	default:
		readRecord(c, n, emqx)
	}
	return nil
}

// record is an entry of Shoal's export, or of a file of users for EMQX.
type record struct {
	types.UserRecord
	// These make the entry a RuleList.
	Group     string `json:"group"`
	Everybody bool   `json:"everybody"`
	Default   string `json:"default"`
	// These are EMQX's.
	UserID       string `json:"user_id"`
	PasswordHash string `json:"password_hash"`
	Salt         string `json:"salt"`
	IsSuperuser  any    `json:"is_superuser"`
}

func readRecord(c *collector, n node, emqx EMQXHash) {
	var r record
	err := errors.New("want an object of at most 1 MiB")
	if n.is('{') && len(n.text) <= maxEntryBytes {
		err = decodeStrictly(n.text, &r)
	}
	if err != nil { // the decoder may have stopped before the keys that say what the entry is
		kind := struct {
			Name, Group *string
			Everybody   *bool
		}{&r.Name, &r.Group, &r.Everybody}
		_ = json.Unmarshal(n.text, &kind)
	}
	u := User{UserRecord: r.UserRecord, Line: n.line}
	u.Name = cmp.Or(r.Name, r.UserID)
	if err == nil {
		u.Stated = types.StatedIn(n.text) &^ types.PropertySecrets // a file whose hashes were blanked must delete no secret
	}
	isList := r.Group != "" || r.Everybody
	switch {
	case isList && u.Name == "" && err != nil: // its users would have other rights without it
		c.err = fmt.Errorf("line %d: %w", n.line, err)
		return
	case isList && u.Name == "":
		c.Lists = append(c.Lists, RuleList{Group: r.Group, Everybody: r.Group == "", Default: r.Default, Rules: r.Rules})
		return
	case err != nil:
	case isList || r.Default != "":
		err = errors.New("a user has no group, everybody or default; want groups")
	case r.PasswordHash != "":
		err = emqx.setSecret(&u, r.PasswordHash, r.Salt)
	case emqx.isHashed(r.Password, r.Salt):
		u.Password = ""
		err = emqx.setSecret(&u, r.Password, r.Salt)
	case r.Password != "" && (auth.CheckHash(r.Password) == nil || foreignHash.MatchString(r.Password)):
		err = errors.New("the password is a hash: it belongs under password_hash")
	case r.UserID != "" && r.Password == "":
		err = errors.New("want password or password_hash")
	}
	c.add(u, err)
	if isSuperuser, _ := parseYesNo(fmt.Sprint(r.IsSuperuser)); isSuperuser {
		c.noteSuperuser(u)
	}
}
