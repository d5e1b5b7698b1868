package cli

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalmq/shoal/cmd/shoal/internal/config"
	"github.com/shoalmq/shoal/cmd/shoal/internal/value"
)

// Reader turns a value as people write it into the plain form that a flag takes. If its error does
// not contain "want", the valid values of the flag's type are added.
type Reader func(text string) (plain string, err error)

// readers has the Reader for each type of pflag. pflag itself takes 020 for octal, and knows
// neither yes nor 7d.
var readers = map[string]Reader{
	"bool": Bool, "duration": Duration, "float64": readFloat,
	"int": Whole, "int64": Whole, "uint": Whole, "uint8": Whole, "uint16": Whole, "uint32": Whole, "uint64": Whole,
}

// Bool reads yes or no.
func Bool(text string) (string, error) {
	b, err := value.Bool(text)
	return strconv.FormatBool(b), err
}

// Whole reads a whole number.
func Whole(text string) (string, error) {
	n, err := value.Int(text)
	return strconv.FormatInt(n, 10), err
}

// Duration reads a time.
func Duration(text string) (string, error) {
	d, err := value.Duration(text)
	return d.String(), err
}

// Bytes reads a size.
func Bytes(text string) (string, error) {
	n, err := value.Size(text)
	if err != nil {
		return "", value.Want(err, "a size such as 100 or 64KiB")
	}
	return strconv.FormatInt(n, 10), nil
}

// Seconds reads a number of seconds, or a time with a unit.
func Seconds(text string) (string, error) {
	if d, err := value.Duration(text); err == nil && d%time.Second == 0 {
		return strconv.FormatInt(int64(d/time.Second), 10), nil
	}
	return Whole(text)
}

// Fraction is Seconds for a flag that takes fractions.
func Fraction(text string) (string, error) {
	if d, err := value.Duration(text); err == nil {
		return strconv.FormatFloat(d.Seconds(), 'f', -1, 64), nil
	}
	return readFloat(text)
}

func readFloat(text string) (string, error) {
	f, err := value.Float(text)
	return strconv.FormatFloat(f, 'g', -1, 64), err
}

// ReadWith makes flags read their values with read, instead of the Reader of their type. A flag of
// type string keeps a text that read refuses: the node that gets it says what is wrong.
func ReadWith(fs *pflag.FlagSet, read Reader, names ...string) {
	for _, name := range names {
		f := fs.Lookup(name)
		f.Value = &readerValue{f.Value, read}
		if f.DefValue == "0s" {
			f.DefValue = "0" // help leaves out only the zeros that it knows
		}
	}
}

type readerValue struct {
	pflag.Value
	read Reader
}

func (v *readerValue) Set(text string) error {
	plain, err := v.read(text)
	switch {
	case err == nil:
		if v.Value.Set(plain) == nil {
			return nil
		}
	case v.Type() == "string":
		return v.Value.Set(text)
	case strings.Contains(err.Error(), "want "):
		return err
	}
	return value.Want(err, "%s", describeFlagType(v.Type()))
}

// describeFlagType says which values a flag of this type takes.
func describeFlagType(flagType string) string {
	switch flagType {
	case "duration":
		return "a time such as 30s, 5m or 1h"
	case "uint8":
		return "0, 1 or 2" // each such flag is a QoS
	case "uint16":
		return "a whole number from 0 to 65535"
	case "uint32":
		return "a whole number from 0 to 4294967295"
	case "uint", "uint64":
		return "a whole number, 0 or more"
	case "float64":
		return "a number"
	}
	return "a whole number"
}

// installReaders gives a Reader to each flag of the command that has none yet. The flags of keys are
// read later, together with the environment and the file.
func installReaders(cmd *cobra.Command) {
	for _, fs := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		fs.VisitAll(func(f *pflag.Flag) {
			if _, has := f.Value.(*readerValue); !has && readers[f.Value.Type()] != nil && !config.IsKey(f) {
				ReadWith(fs, readers[f.Value.Type()], f.Name)
			}
		})
	}
}
