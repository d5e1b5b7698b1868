package userfile

import (
	"crypto/sha256"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/shoalmq/shoal/broker/auth"
)

func TestHashesUnderTheTitlePassword(t *testing.T) {
	salted, bare := sha256.Sum256([]byte("pwNaCl")), sha256.Sum256([]byte("pw"))
	known := Options{EMQXHash: EMQXHash{algorithm: "sha256", salt: "suffix"}}
	for _, text := range []string{
		fmt.Sprintf("username,password,salt\nann,%x,NaCl\n", salted),
		fmt.Sprintf("Password Salt;Login;Password\n;ann;%x\nNaCl;bob;%x\n", bare, salted),
		fmt.Sprintf("user,Password (SHA-256)\nann,%x\n", bare),
		fmt.Sprintf(`[{"user_id": "ann", "password": "%x", "salt": "NaCl"}]`, salted),
	} {
		if _, err := Read([]byte(text), Options{}); err == nil || !strings.Contains(err.Error(), "--emqx-hash") {
			t.Errorf("%s: %v", text, err)
		}
		wantLogin(t, mustRead(t, text, known).Users[0], "pw")
	}
	doubtful := fmt.Sprintf("user,site,password\nann,,%x\n", bare)
	if f := mustRead(t, doubtful, Options{}); !strings.Contains(fmt.Sprint(f.Notes), "form of a hash") {
		t.Errorf("no warning: %v", f.Notes)
	}
	f := mustRead(t, doubtful, known)
	wantLogin(t, f.Users[0], "pw")
	if got := fmt.Sprint(f.Columns); got != "[{1 user user} {3 password hash}]" {
		t.Error(got)
	}
}

// TestNothingIsMisread: the cause is named, and the password is in no name, group or message.
func TestNothingIsMisread(t *testing.T) {
	_, hash := auth.NewSecret()
	const first = "user,password,groups\na,x,g\n"
	for text, want := range map[string]string{
		"<?xml version=\"1.0\"?>\n<user>\n<password>hunter2</password>\n</user>\n": "XML",
		"Export\n<user>\n<password>hunter2</password>\n":                           "no header",
		"- user:\n    name: b\n    password: hunter2\n":                            "YAML",
		"- name: b\n  password: " + hash + "\n":                                    "YAML",
		"[user]\nname=b\npassword=hunter2\n":                                       "INI",
		"user\nb:hunter2\nb;hunter2\nb\thunter2\npin = hunter2\n":                  "more than a name",
		"b,x\nuser,hunter2\nc,y\n":                                                 "no header",
		"user,hunter2\na,x\n":                                                      "column 2 is ignored",
		"b,hunter2,g\n" + first:                                                    "not read: 1",
		first + "#k2,hunter2\n # k3,hunter2\n//k4,hunter2\n\"#k5\",hunter2\n":      "like a comment",
		"groups,user,password\n#g,b,hunter2\n":                                     "like a comment",
		first + "user,groups,password\nb,g,hunter2\n":                              "line 3: this looks like a second header",
		first + "Kennwort,Benutzer\nhunter2,b\n":                                   "second header",
		first + "site,user,password\nn,b,hunter2\n":                                "second header",
		first + "serial,groups,password\nb,g,hunter2\n":                            "second header",
		first + "user,groups\nb,g\n":                                               "second header",
		first + "user;password;groups\nb;hunter2;g,h\n":                            "second header",
		first + "login,pwd,group\n":                                                "second header",
		"user,pin\na,x\npin,user\nhunter2,b\n":                                     "second header",
		first + "b,$apr1$hunter2$0123456789012345678901\n":                         "cannot check",
		first + "b,{SSHA}hunter2hunter2hunter2\n":                                  "cannot check",
		"user,password,salt\nb,hunter2,NaCl\n":                                     "has no salt",
		"user,password,hash,salt\nb,hunter2,,NaCl\n":                               "has a salt",
		"user,disabled,password\nb,hunter2\n":                                      "yes or no",
		"user,expires,password\nb,hunter2\nc,hunter2-x\n":                          "want a date",
		`{"name": "b", "password": "` + hash + `"}`:                                "is a hash",
	} {
		f, err := Read([]byte(text), Options{})
		if got := fmt.Sprint(f, err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: %s; want %q", text, got, want)
		}
		if f != nil && len(f.Users) > 0 && (len(f.Users) > 1 || f.Users[0].Name != "a") {
			t.Errorf("%q: read %s", text, summary(f))
		}
	}
}

func TestUsersThatResembleOtherRows(t *testing.T) {
	for text, want := range map[string]int{
		"user,password,role,status\nann,secret,user,active\ndevice,x,g,active\n=\"user\",pass,g,active\n'#7,x,g,active\n": 4,
		"no,user,password\n#1,ann,#x\n":                            1,
		"user,password,salt\nann,x,\nuser,password,salt\nbob,y,\n": 2,
		"device\n00:1a:2b:3c:4d:5e\nAnn Lee\n\"a:b\"\n":            3,
		"| user | groups |\n|---|:---|\n| ann | g |\n":             1,
	} {
		if f := mustRead(t, text, Options{}); len(f.Users) != want || len(f.Refused) > 0 {
			t.Errorf("%q:\n%s", text, summary(f))
		}
	}
}

func TestLimitsApplyWhileReading(t *testing.T) {
	for want, data := range map[string][]byte{
		"times the archive": emqxBackup(make([]byte, 20<<20), ""),
		"is damaged":        emqxBackup(make([]byte, 15<<20), ""),
		"empty objects":     []byte(`{"group": "g", "rules": [` + strings.Repeat("{},", 100_000) + "{}]}"),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Read(data, Options{EMQXHash: EMQXHash{algorithm: "bcrypt"}})
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; err == nil || !strings.Contains(err.Error(), want) || used > 10<<20 {
			t.Errorf("%v after %d bytes, want %q", err, used, want)
		}
	}
}

// TestOnlyAPIRoleGivesRole: "role" in the file of another program makes no admin, and a note names each user with a role.
func TestOnlyAPIRoleGivesRole(t *testing.T) {
	for text, want := range map[string]string{
		"user,role\nann,admin\n":              "",
		"user,groups,role\nann,staff,admin\n": "",
		"user,API role\nann,Admin\n":          "admin",
		`{"name": "ann", "api_role": "read"}`: "read",
	} {
		f := mustRead(t, text, Options{})
		isNoted := slices.ContainsFunc(f.Notes, func(r Remark) bool { return r.User == "ann" && strings.Contains(r.Text, "console") })
		if len(f.Users) != 1 || f.Users[0].Role != want || isNoted != (want != "") {
			t.Errorf("%q: %+v", text, f)
		}
	}
	if f := mustRead(t, `{"name": "ann", "role": "admin"}`, Options{}); len(f.Users) > 0 {
		t.Errorf("%+v", f)
	}
}
