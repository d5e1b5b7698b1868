//test:package serial
//test:package slow

package userfile

import (
	"bytes"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/shoalmq/shoal/broker/auth"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value/spreadsheet"
)

func mustRead(t testing.TB, text string, o Options) *File {
	t.Helper()
	f, err := Read([]byte(text), o)
	if err != nil {
		t.Fatalf("%.300q: %v", text, err)
	}
	return f
}

// summary has the users of a file, and then its refusals.
func summary(f *File) string {
	var lines []string
	for _, u := range f.Users {
		lines = append(lines, fmt.Sprintf("%s|%s|%s|%s|%v", u.Name, u.Password, strings.Join(u.Groups, "+"), timeText(u.Expires), u.Disabled))
	}
	for _, r := range f.Refused {
		lines = append(lines, fmt.Sprintf("line %d: %s", r.Line, r.Text))
	}
	return strings.Join(lines, "\n")
}

func TestTablesAsSpreadsheetsSaveThem(t *testing.T) {
	const plain = "user,password,groups,expires,disabled\nJürgen,\"a\"\"b,c\",\"x,y\",2030-01-31,no\n007,,,2030-02-01,yes\n"
	const want = "Jürgen|a\"b,c|x+y|2030-02-01T00:00:00Z|false\n007|||2030-02-02T00:00:00Z|true"
	latin, _ := charmap.Windows1252.NewEncoder().String(plain)
	if _, err := Read([]byte(latin), Options{}); err == nil || !strings.Contains(err.Error(), "line 2: is not UTF-8") {
		t.Errorf("Windows-1252: %v", err)
	}
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("User Name\tPassword\tGroup\tEnd date\tBlocked\r\nJürgen\ta\"b,c\tx;y\t1/31/2030\tFALSE\r\n007\t\t\t2/1/2030\tTRUE\r\n")
	for name, text := range map[string]string{
		"plain": plain, "Unicode text": wide,
		"mark and CRLF":  "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n"),
		"titles":         "User\nFleet, plant 7: all devices\n\n,,,\n" + plain + ",,,,\n\n# end\n",
		"German":         "sep=;\n;Geräte;;;;;\n;BENUTZER;Kennwort;;Gruppen;Gültig bis;Aktiv\n;Jürgen;\"a\"\"b,c\";;x, y;31.01.2030;WAHR\n;;;;;;\n;'007;;;;01.02.30;FALSCH",
		"padded":         "name, username, password, groups, expires, status\nA, Jürgen, \"a\"\"b,c\" , x|y, 31 Jan 2030, active\nB, =\"007\", , , \"Feb 1, 2030\", disabled\n",
		"labels":         "User:,ann,Created:,2026-01-01\n\n" + plain,
		"serial dates":   strings.NewReplacer("2030-01-31", "47514", "2030-02-01", "47515").Replace(plain),
		"joined":         strings.Replace(plain, "007", "user,password,groups,expires,disabled\n007", 1),
		"lines in cells": strings.Replace(plain, "x,y", "x\ny", 1),
	} {
		f := mustRead(t, text, Options{})
		if got := summary(f); got != want {
			t.Errorf("%s:\n%s\nwant\n%s", name, got, want)
		} else if f.Users[0].NeedsSecret || !f.Users[1].NeedsSecret {
			t.Errorf("%s: only the row without a password needs a secret: %+v", name, f.Users)
		}
	}
}

// TestRefusedRows: a bad row costs only itself, and its message has the line, the cause and no password.
func TestRefusedRows(t *testing.T) {
	for row, want := range map[string]string{
		"3.56938E+14,hunter2":        "a spreadsheet has rewritten",
		`"1,234,567",hunter2`:        "a spreadsheet has rewritten",
		"1001.0,hunter2":             "a spreadsheet has rewritten",
		"#NAME?,hunter2":             "a spreadsheet has rewritten",
		"b,1.2E+11":                  "turned the password into a number",
		"b,hunter2 ":                 "space at one end",
		"b,hunter2,,,more":           "more cells than the header",
		"b;hunter2":                  "the row is one cell",
		`b,"hunter2`:                 "does not end with one",
		",hunter2":                   "name is missing",
		"a,hunter2":                  "duplicate: line 2",
		"b,hunter2,01/02/2030":       "--date-order",
		"b,hunter2,2030-02-30":       "want a date",
		"b,hunter2,,perhaps":         "want yes or no",
		"Printed on Monday":          "the row is one cell",
		"Total: 2,":                  "row of totals",
		strings.Repeat(",", 1e5):     "more than 16,384 cells",
		strings.Repeat("b", 1<<20+1): "longer than 1 MiB",
	} {
		f := mustRead(t, "user,password,expires,disabled\na,x\n"+row+"\n\"10.100.100.100\",y\n", Options{})
		if len(f.Users) != 2 || f.Users[1].Line != 4 || len(f.Refused) != 1 || f.Refused[0].Line != 3 || !strings.Contains(f.Refused[0].Text, want) ||
			strings.Contains(fmt.Sprint(f.Refused), "hunter2") {
			t.Errorf("%.40q: want %q in line 3:\n%s", row, want, summary(f))
		}
	}
}

func TestRefusedFiles(t *testing.T) {
	for text, want := range map[string]string{
		"// users\n[{}]":               "line 1: this is not valid JSON",
		"":                             "is empty",
		"PK\x03\x04\x14\x00":           "save the sheet as CSV",
		"ann,hunter2\nbob,hunter2\n":   "--column user=TITLE",
		"ann:hunter2\n":                "mosquitto_passwd -U",
		"user,password\n":              "has no users",
		"user,login\na,b\n":            "both mean user",
		"[\n{\"name\": hunter2}]":      "line 2: this is not valid JSON",
		`{"clients": [{"username":`:    "incomplete",
		`{"data": [], "meta": {}}`:     "has no passwords",
		`{"group": "a", "rules": [1]}`: "wrong type",
		`{"rules": [1], "group": "a"}`: "wrong type",
		"\x1f\x8b\x08":                 "damaged",
		"user,password_hash\na," + strings.Repeat("0", 64):        "--emqx-hash, such as sha256:suffix",
		"user,password\n" + strings.Repeat(",x\n", maxRefusals+1): "more than 100000 entries",
	} {
		if _, err := Read([]byte(text), Options{}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.40q: %v, want %q", text, err, want)
		}
	}
}

func TestOptionsOfTables(t *testing.T) {
	const text = "Name,Serial,Until,Site\nPump,s1,01/02/2030,north\n"
	f := mustRead(t, text, Options{Columns: map[string]string{"user": "serial"}, DateOrder: MonthFirst})
	if got := summary(f); got != "s1|||2030-01-03T00:00:00Z|false" || len(f.Notes) != 2 || !strings.Contains(f.Notes[1].Text, `"Site" is ignored`) {
		t.Errorf("%s, %v", got, f.Notes)
	}
	if _, err := Read([]byte(text), Options{Columns: map[string]string{"password": "PIN"}}); err == nil || !strings.Contains(err.Error(), `no column "PIN"`) {
		t.Errorf("a column that is missing: %v", err)
	}
}

func TestParseEnd(t *testing.T) {
	for text, want := range map[string]string{
		"never": "", "9999-12-31": "", "2030/1/31": "2030-02-01T00:00:00Z", "31-Jan-30": "2030-02-01T00:00:00Z", "20300131": "2030-02-01T00:00:00Z",
		"2030-01-31T18:00:00+02:00": "2030-01-31T16:00:00Z", "1/31/2030 6:05 PM": "2030-01-31T18:05:00Z", "1.2.2030 00:00": "2030-02-01T00:00:00Z",
		"47514,75": "2030-01-31T18:00:00Z", "1896112800": "2030-01-31T18:00:00Z", "2030-01-31 18:00:00.5 UTC": "2030-01-31T18:00:00.5Z",
	} {
		if got, err := ParseEnd(text); err != nil || timeText(got) != want {
			t.Errorf("%s: %v, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"2030", "13/13/2030", "1/2/30", "0001-01-01T00:00:00Z", "soon", "2030-01-31 25:00"} {
		if got, err := ParseEnd(text); err == nil {
			t.Errorf("%s: %v", text, got)
		}
	}
}

func TestPasswordFile(t *testing.T) {
	_, hash := auth.NewSecret()
	f := mustRead(t, fmt.Sprintf("# users\r\n\r\nann:%s\r\nhunter2\r\nbob:hunter2\r\n a, b : %[1]s\r\nann:%[1]s", hash), Options{})
	if len(f.Users) != 2 || f.Users[1].Name != "a, b" || f.Users[1].Hashes[0] != hash || len(f.Refused) != 3 || f.Refused[2].Line != 7 || strings.Contains(fmt.Sprint(f.Refused), "hunter2") {
		t.Errorf("%+v", f)
	}
}

var awkwardTexts = []string{"ann", "=1+1", "+49 30", "-a", "@x", "'=x", "'t Hooft", "007", "'7", "1E+5", "1.000", "TRUE", "MARCH1", "#N/A", "# a", `="a"`, `a"b`, "a,b;c|d", "[a]", "Total", "user", "none", "日本", "a:$b$c", "x;=1+1;", "x;'=1", `x;"=1`, "1;-3", "x;'-3"}

// FuzzExportAsCSV: an export comes back unchanged, and no cell of it begins like a formula.
func FuzzExportAsCSV(f *testing.F) {
	for _, text := range awkwardTexts {
		f.Add(text, " "+text+" ")
	}
	f.Add("device", "password")
	f.Add("//a", "")
	f.Add(";a", "")
	_, hash := auth.NewSecret()
	f.Fuzz(func(t *testing.T, name, description string) {
		if name == "" || name != strings.TrimSpace(name) || strings.ToValidUTF8(name+" "+description, "") != name+" "+description {
			t.Skip()
		}
		users := []types.UserRecord{{Name: name + "2"}, {
			Name: name, Role: "read", Description: description, Groups: []string{name, "b"}, ClientID: name, Disabled: true, Hashes: []string{hash, hash},
			Expires: time.Unix(2e9, 0).UTC(), Created: time.Unix(1e9, 0).UTC(), Rules: []types.Rule{{Deny: []string{"publish"}, Topics: []string{"a/#", name}}},
		}}
		out := bytes.NewBufferString(CSVHeader)
		for i := range users {
			if WriteCSV(out, &users[i]) != nil {
				t.Skip()
			}
		}
		wantNoInnerFormula(t, out.String())
		for r := range rows(strings.ReplaceAll(out.String(), "\r", ""), ',') {
			for _, c := range r.cells {
				if text := strings.TrimSpace(c.text); text != "" && strings.Contains("=+-@", text[:1]) {
					t.Errorf("a spreadsheet runs %q", text)
				}
			}
		}
		back := mustRead(t, out.String(), Options{})
		for i := range back.Users {
			back.Users[i].Stated = 0
		}
		if len(back.Users) != 2 || back.Users[0].NeedsSecret || !reflect.DeepEqual(users, []types.UserRecord{back.Users[0].UserRecord, back.Users[1].UserRecord}) {
			t.Errorf("%s\ncame back as %+v", out, back)
		}
	})
}

// wantNoInnerFormula splits CSV as a spreadsheet does that expects another separator than the comma.
func wantNoInnerFormula(t *testing.T, csv string) {
	t.Helper()
	signedNumber := regexp.MustCompile(`^[-+]\d+([.,]\d+)?$`)
	for _, text := range strings.FieldsFunc(csv, func(r rune) bool { return strings.ContainsRune(";\t\r\n", r) }) {
		if text = strings.TrimLeft(text, `" `); text != "" && strings.Contains("=+-@", text[:1]) && !signedNumber.MatchString(strings.Split(text, `"`)[0]) {
			t.Errorf("a spreadsheet runs %q in %q", text, csv)
		}
	}
}

func TestFormulaWithinACell(t *testing.T) {
	for text, want := range map[string]string{
		"x;=1+1;": `"x;'=1+1;"`, "x\t@a": "\"x\t'@a\"", "x;\r\n +a": "\"x;'\r\n' +a\"", `x;"=1`: `"x;'""=1"`, "x;-1+a": `"x;'-1+a"`,
		"x;-3,5;+2": `"x;-3,5;+2"`, "a=1;b=2": `"a=1;b=2"`,
	} {
		got := spreadsheet.Text(text)
		if wantNoInnerFormula(t, "time,"+got); got != want || spreadsheet.Unguard(spreadsheet.Guard(text)) != text {
			t.Errorf("%q becomes %s, want %s", text, got, want)
		}
	}
}

// TestSecretsCutAtEveryByte: after a crash, the complete lines count and the rest is dropped.
func TestSecretsCutAtEveryByte(t *testing.T) {
	text, want, ends := SecretsHeader, map[string]string{}, map[string]int{}
	for _, name := range awkwardTexts {
		want[name], _ = auth.NewSecret()
		text += SecretLine(name, want[name])
		ends[name] = len(text) - 1
	}
	for size := range len(text) + 1 {
		got, complete, err := ReadSecrets([]byte(text[:size]))
		if err != nil || complete > 0 && text[complete-1] != '\n' && text[complete] != '\n' {
			t.Fatalf("%q: complete up to %d, %v", text[:size], complete, err)
		}
		for name, secret := range want {
			if isWritten := ends[name] <= size; isWritten != (got[name] == secret) || isWritten && complete < ends[name] {
				t.Fatalf("%q: user %q has %q; complete up to %d", text[:size], name, got[name], complete)
			}
		}
	}
	for _, other := range []string{"user,password\nann,x\n", "user,secret\nann,x\n", "notes"} {
		if _, _, err := ReadSecrets([]byte(other)); err == nil {
			t.Errorf("%q is taken for a file of secrets", other)
		}
	}
}

// FuzzRead: no file makes a reader panic, and what is accepted has valid hashes and rules, and each user once.
func FuzzRead(f *testing.F) {
	for _, seed := range []string{
		"sep=;\nuser;password;expires;rules\n\"a\";b;1/2/2030 1:00 PM;\n", "a:$7$1$YQ==$YWFhYWFhYWFhYWFhYWFhYQ==\n", exampleDynsec,
		`[{"user_id":"a","password_hash":"00","salt":"x"}]`, `{"auth_mnesia":[{"login":"a","password":"AAAA"}]}`, "{\"everybody\":true}\n{\"name\":\"a\"}",
		"a,b\nuser,password,salt\n#a,b,\npassword;user\n", "user\na:b\n",
	} {
		f.Add([]byte(seed))
	}
	f.Add(emqxTableFixture(f))
	f.Fuzz(func(t *testing.T, data []byte) {
		for range mnesiaRecords(bytes.NewReader(data), emqxTable) {
		}
		builtInDatabase("authentication = [" + string(data))
		ReadSecrets(append([]byte(SecretsHeader), data...))
		file, err := Read(data, Options{EMQXHash: EMQXHash{algorithm: "md5", salt: "prefix"}})
		if err != nil {
			return
		}
		seen := map[string]bool{"": true}
		for _, u := range file.Users {
			if seen[u.Name] || u.Line < 1 || len(u.Hashes) > 0 && auth.CheckHash(u.Hashes[0]) != nil {
				t.Errorf("accepted %+v", u)
			}
			seen[u.Name] = true
			for _, rule := range u.Rules {
				if err := rule.Check(); err != nil && strings.Contains(file.Format, "Mosquitto") {
					t.Errorf("made the rule %v: %v", rule, err)
				}
			}
		}
	})
}

func TestCellsThatAreNoPasswords(t *testing.T) {
	_, hash := auth.NewSecret()
	for _, text := range []string{"NULL", `\N`, "-", "n/a", "********", hash} {
		f := mustRead(t, fmt.Sprintf("user,password\na,%s\nb,=\"%[1]s\"\n", text), Options{})
		if len(f.Refused) != 1 || f.Refused[0].Line != 2 || len(f.Users) != 1 || f.Users[0].Password != text {
			t.Errorf("%s:\n%s", text, summary(f))
		}
	}
}

func TestRevokedColumn(t *testing.T) {
	for _, title := range []string{"Revoked", "Deactivated", "Suspended", "Banned"} {
		if got := summary(mustRead(t, "user,Passphrase,"+title+"\na,pw,yes\n", Options{})); got != "a|pw|||true" {
			t.Errorf("%s: %s", title, got)
		}
	}
}

func TestSecondHeader(t *testing.T) {
	for _, second := range []string{"User,Password", `"user","password"`} {
		f := mustRead(t, "user,password\na,x\n"+second+"\nb,y\n", Options{})
		if len(f.Users) != 2 || len(f.Refused) != 1 || !strings.Contains(f.Refused[0].Text, "second header") {
			t.Errorf("%s:\n%s", second, summary(f))
		}
	}
}

func TestDatesOfTwoStyles(t *testing.T) {
	f := mustRead(t, "user,expires\na,01.02.2030\nb,12/31/2030\nc,01/02/2030\n", Options{})
	if got := summary(f); got != "a|||2030-02-02T00:00:00Z|false\nb|||2031-01-01T00:00:00Z|false\nc|||2030-01-03T00:00:00Z|false" {
		t.Error(got)
	}
}
