package users

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"reflect"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/access"
	"github.com/shoalmq/shoal/broker/acl"
	"github.com/shoalmq/shoal/cluster/directory"
	"github.com/shoalmq/shoal/cmd/shoal/internal/api/types"
	"github.com/shoalmq/shoal/cmd/shoal/internal/plan"
	shoalpb "github.com/shoalmq/shoal/proto"
)

// owner names a list of rules: that of a user, that of a group, or with neither that for everybody.
type owner struct{ user, group string }

// stored returns the list, and a copy of its user if it has one.
func (o owner) stored(all *directory.Users) (*shoalpb.RuleList, *shoalpb.User, error) {
	switch {
	case o.user != "" && o.group != "":
		return nil, nil, refusal(Invalid, "group: cannot be combined with user")
	case o.user != "":
		u, err := find(all, "user", o.user)
		return u.GetRules(), u, err
	case o.group != "":
		if err := checkName("group", o.group); err != nil {
			return nil, nil, invalid(err)
		}
	}
	return all.Group(o.group).Rules, nil, nil
}

// describe returns a list for the API. Its revision is a hash, so it depends on nothing but the list.
func (o owner) describe(list *shoalpb.RuleList) (l types.RuleList, err error) {
	sum := sha256.Sum256(append([]byte(list.GetByDefault()), list.GetRules()...))
	l = types.RuleList{User: o.user, Group: o.group, Default: list.GetByDefault(), Revision: hex.EncodeToString(sum[:8]), ManagedBy: list.GetManagedBy()}
	l.Rules, err = decodeRules(list)
	return l, err
}

// Rules returns the rules of q.User, of q.Group, or for everybody.
func (s *Service) Rules(ctx context.Context, q Query) (types.RuleList, error) {
	all, err := s.read(ctx)
	if err != nil {
		return types.RuleList{}, err
	}
	o := owner{q.User, q.Group}
	list, user, err := o.stored(all)
	if err != nil {
		return types.RuleList{}, err
	}
	l, err := o.describe(list)
	l.Files, l.ManagedBy = s.ruleFiles(o, user), cmp.Or(l.ManagedBy, user.GetManagedBy())
	l.Note = JoinNotes(s.doubtsNote(l.Rules), s.rulesNote(nil), s.filesNote([]string{o.user}, alsoInFile))
	return l, err
}

// ruleFiles returns RuleList.Files. user is that of o, or nil.
func (s *Service) ruleFiles(o owner, user *shoalpb.User) (files []types.RuleFile) {
	for _, l := range s.Listeners {
		if l.RuleFile == "" || !l.UsesCluster && o != (owner{}) {
			continue
		}
		if i := slices.IndexFunc(files, func(f types.RuleFile) bool { return f.Path == l.RuleFile }); i >= 0 {
			files[i].Listeners = append(files[i].Listeners, l.Name)
			continue
		}
		var rules []types.Rule
		switch {
		case o.user != "":
			rules = l.Rules.FileRules(&access.Identity{Username: o.user, Groups: user.Groups})
		case o.group != "":
			rules = slices.DeleteFunc(l.Rules.FileRules(&access.Identity{Username: "any member", Groups: []string{o.group}}), func(r types.Rule) bool { return r.Groups == nil })
		default:
			rules = l.Rules.FileRules(nil)
		}
		f := types.RuleFile{Path: l.RuleFile, Listeners: []string{l.Name}, Rules: append([]types.Rule{}, rules[:min(len(rules), maxRules)]...), More: max(len(rules)-maxRules, 0), Default: "allow"}
		if l.Rules.FileDeniesByDefault() {
			f.Default = "deny"
		}
		files = append(files, f)
	}
	return files
}

func (s *Service) surroundings() (on acl.Surroundings) {
	for i := range s.Listeners {
		on.Listeners = append(on.Listeners, s.Listeners[i].Name)
	}
	return on
}

// checkNewRules refuses the rules of a list that would not work, unless the stored list has them too.
func (s *Service) checkNewRules(list, stored *shoalpb.RuleList) error {
	if list.GetCount() == 0 || bytes.Equal(list.Rules, stored.GetRules()) {
		return nil
	}
	specs, _ := decodeRules(list)   // encodeRules has made it
	known, _ := decodeRules(stored) // an unreadable list excuses nothing
	return acl.CheckNew(specs, known, s.surroundings())
}

// doubtsNote names the first rules of a list that may match nothing.
func (s *Service) doubtsNote(rules []types.Rule) string {
	all := acl.SpecWarnings(rules, s.surroundings())
	return JoinNotes(all[:min(len(all), maxMistakes)]...)
}

// editRules lets f change the rules and the default of a list, and returns the result. revision may be empty.
func (s *Service) editRules(ctx context.Context, o owner, revision string, f func(*types.RuleList) error) (types.RuleList, error) {
	var before *directory.Users
	var list *shoalpb.RuleList
	err := s.change(ctx, func(all *directory.Users) ([]*shoalpb.UserChange, error) {
		before = all
		old, user, err := o.stored(all)
		if err != nil {
			return nil, err
		}
		l, err := o.describe(old)
		if err == nil && revision != "" && revision != l.Revision {
			err = refusal(Conflict, "revision: the rules of %s have changed meanwhile: read them again", listName(o.user, o.group))
		}
		if err == nil {
			err = f(&l)
		}
		if err != nil {
			return nil, err
		}
		if list, err = encodeRules(l.Rules, l.Default); err == nil {
			err = s.checkNewRules(list, old)
		}
		switch list = managedList(list, old.GetManagedBy()); {
		case err != nil:
			return nil, invalid(err)
		case plan.Diff(listThing(old), listThing(list)) == nil:
			return nil, nil
		case user != nil:
			user.Rules = list
			return []*shoalpb.UserChange{{Name: o.user, User: user}}, nil
		}
		return []*shoalpb.UserChange{{Group: o.group, Rules: list}}, nil
	})
	if err != nil {
		return types.RuleList{}, err
	}
	l, err := o.describe(list)
	l.Note = JoinNotes(s.doubtsNote(l.Rules), s.rulesNote(before), s.filesNote([]string{o.user}, alsoInFile))
	return l, err
}

// SetRules replaces a list of rules, or sets the default.
func (s *Service) SetRules(ctx context.Context, c types.RulesChange) (types.RuleList, error) {
	o, rules, byDefault := owner{c.User, c.Group}, c.Rules, strings.ToLower(c.Default)
	if c.YAML != "" {
		if rules != nil {
			return types.RuleList{}, refusal(Invalid, "yaml: cannot be combined with rules")
		}
		parsed, inText, err := acl.ParseSpecs([]byte(c.YAML))
		if err != nil {
			return types.RuleList{}, refusal(Invalid, "yaml: %v", oneLine(err))
		}
		rules, byDefault = parsed, cmp.Or(byDefault, inText)
	}
	switch {
	case rules == nil && byDefault == "":
		return types.RuleList{}, refusal(Invalid, "rules: nothing to change; want rules, yaml or default")
	case !slices.Contains([]string{"", "allow", "deny", "auto"}, byDefault):
		return types.RuleList{}, refusal(Invalid, "default: want allow, deny or auto")
	case byDefault != "" && o != owner{}:
		return types.RuleList{}, refusal(Invalid, `default: only the rules for everybody have one; end this list with a rule for the topic "#" instead`)
	}
	return s.editRules(ctx, o, c.Revision, func(l *types.RuleList) error {
		if rules != nil {
			l.Rules = rules
		}
		if l.Default = cmp.Or(byDefault, l.Default); l.Default == "auto" {
			l.Default = ""
		}
		return nil
	})
}

// AddRule adds a rule to a list.
func (s *Service) AddRule(ctx context.Context, n types.NewRule) (types.RuleList, error) {
	if err := n.Rule.Check(); err != nil {
		return types.RuleList{}, refusal(Invalid, "rule: %v", oneLine(err))
	}
	return s.editRules(ctx, owner{n.User, n.Group}, n.Revision, func(l *types.RuleList) error {
		end := len(l.Rules) + 1
		if n.Position < 0 || n.Position > end {
			return refusal(Invalid, "position: want a number from 1 to %d", end)
		}
		if n.Position != 0 || !slices.ContainsFunc(l.Rules, func(r types.Rule) bool { return reflect.DeepEqual(r, n.Rule) }) {
			at := cmp.Or(n.Position, end) - 1
			if first := acl.Overruling(l.Rules[:at], &n.Rule); first > 0 {
				return refusal(Invalid, "the rule would deny nothing: rule %d allows its topics, and the first match decides. Give it the position %d", first, first)
			}
			l.Rules = slices.Insert(l.Rules, at, n.Rule)
		}
		return nil
	})
}

// RemoveRule removes a rule from a list.
func (s *Service) RemoveRule(ctx context.Context, r types.RuleRemoval) (types.RuleList, error) {
	return s.editRules(ctx, owner{r.User, r.Group}, r.Revision, func(l *types.RuleList) error {
		if r.Position < 1 || r.Position > len(l.Rules) {
			return refusal(NotFound, "position: there is no rule %d in the list of %s, which has %d", r.Position, listName(r.User, r.Group), len(l.Rules))
		}
		l.Rules = slices.Delete(l.Rules, r.Position-1, r.Position)
		return nil
	})
}
