package textfile

import (
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/shoalmq/shoal/broker/lazyregexp"
)

// Errors reach logs, and through health everybody with the role view. So a parser quotes no text that it does not
// recognize: the file may be the wrong one. It may quote the value of a key that it knows, and this file is for those.

const hidden = "(hidden: it may be a secret)"

var (
	pemBlock    = lazyregexp.New(`(?s)-----BEGIN (?:.*?-----END [A-Z0-9 ]*-----|[^":]*)`)
	urlLogin    = lazyregexp.New(`\w://?[^\s"]*@`) // a path is cleaned, which leaves one slash
	urlQuery    = lazyregexp.New(`(\w:/[^\s"?]*\?)[^\s"]*[^\s":]`)
	anyWord     = lazyregexp.New(`[^\s"':,()]+`)
	longRun     = lazyregexp.New(`[A-Za-z0-9+]{12,}`)
	digitInWord = lazyregexp.New(`[A-Za-z][0-9]+[A-Za-z]`)
	// encodedKey matches base64, base32 and a UUID.
	encodedKey = lazyregexp.New(`[A-Za-z0-9+/]{22,}=|[A-Z2-7]{24}|(-[0-9a-fA-F]{4}){4}`)
)

// HideSecrets returns err without what looks like a key, a token, or the login or query of a URL. People paste these
// where the name of a file belongs. Joined errors stay joined.
func HideSecrets(err error) error {
	if err == nil {
		return nil
	}
	text := hide(err.Error())
	if text == err.Error() {
		return err
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok && errors.Join(joined.Unwrap()...).Error() == err.Error() {
		var all []error
		for _, one := range joined.Unwrap() {
			all = append(all, HideSecrets(one))
		}
		return errors.Join(all...)
	}
	return &hiddenError{text, err}
}

// hiddenError has no Unwrap, through which the original text could be printed.
type hiddenError struct {
	text  string
	cause error
}

func (e *hiddenError) Error() string        { return e.text }
func (e *hiddenError) Is(target error) bool { return errors.Is(e.cause, target) }

func hide(text string) string {
	text = urlQuery.ReplaceAllString(pemBlock.ReplaceAllString(text, hidden), "$1...")
	text = urlLogin.ReplaceAllStringFunc(text, func(login string) string {
		if strings.HasSuffix(login, "//user:password@") { // an example in an advice
			return login
		}
		return login[:1] + "://"
	})
	return anyWord.ReplaceAllStringFunc(text, func(word string) string {
		if !looksRandom(word) {
			return word
		}
		if known := existingPart(word); looksRandom(word[len(known):]) {
			return known + hidden
		}
		return word
	})
}

// looksRandom reports whether a word has a part that no person would choose as a name.
func looksRandom(word string) bool {
	return encodedKey.MatchString(word) || slices.ContainsFunc(longRun.FindAllString(word, -1), digitInWord.MatchString)
}

// existingPart returns the longest beginning of a path that names a file or a directory, and so is no secret.
func existingPart(path string) string {
	for path != "" {
		if _, err := os.Lstat(path); err == nil {
			break
		}
		path = path[:strings.LastIndexAny(path[:len(path)-1], `/\`)+1]
	}
	return path
}
