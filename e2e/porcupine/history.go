package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
)

// The outcomes of an operation.
const (
	acknowledged = "acknowledged"
	// The server said that it did not run the command.
	refused = "refused"
	// The command may take effect at any time after its call, or never.
	unknown = "unknown"
)

// entry is one line of a history: an operation, or an event such as a fault. Times are microseconds of one clock.
type entry struct {
	Event    string
	Client   int
	Object   string
	Command  string
	Argument string
	Call     int64
	Return   int64
	Outcome  string
	Reply    string
	// turn numbers the twins of an object from 1, and is 0 for other operations.
	turn int
}

// history holds the operations that may have had or seen an effect, by object. Linearizability is a local property,
// so each object is checked on its own.
type history struct {
	objects map[string][]porcupine.Operation
	events  []porcupine.Annotation
}

func readHistory(input io.Reader) (history, error) {
	var entries []entry
	var end int64
	decoder := json.NewDecoder(input)
	decoder.DisallowUnknownFields()
	for {
		var e entry
		err := decoder.Decode(&e)
		if err == io.EOF {
			break
		}
		if err == nil {
			err = e.validate()
		}
		if err != nil {
			return history{}, fmt.Errorf("entry %d: %w", len(entries)+1, err)
		}
		entries = append(entries, e)
		end = max(end, e.Return)
	}

	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.Call, b.Call) })
	numberTwins(entries)
	h := history{objects: map[string][]porcupine.Operation{}}
	for _, e := range entries {
		if e.Event != "" {
			h.events = append(h.events, porcupine.Annotation{Tag: "faults", Start: e.Call, Description: e.Event})
			continue
		}
		if e.Outcome == refused || e.Outcome == unknown && reads[e.Command] {
			continue
		}
		operation := porcupine.Operation{ClientId: e.Client, Input: e, Call: e.Call, Return: e.Return}
		if e.Outcome == unknown {
			// Taking effect after all other operations is the same as never taking effect.
			operation.Return = end + 1
		}
		h.objects[e.Object] = append(h.objects[e.Object], operation)
	}
	if len(h.objects) == 0 {
		return history{}, errors.New("there is no operation to check")
	}
	for name, operations := range h.objects {
		h.objects[name] = withoutImpliedReads(operations)
	}
	return h, nil
}

// withoutImpliedReads drops each read that can take effect together with a later one: that one has the same reply, and
// precedes every operation that the read precedes. Reads that have waited in one pipeline would each double the search.
// The operations are in the order of their calls.
func withoutImpliedReads(operations []porcupine.Operation) []porcupine.Operation {
	var kept []porcupine.Operation
	for i, operation := range operations {
		overlapping := operations[i+1:]
		nextCall := int64(math.MaxInt64)
		follows := func(other porcupine.Operation) bool { return other.Call > operation.Return }
		if at := slices.IndexFunc(overlapping, follows); at >= 0 {
			nextCall = overlapping[at].Call
			overlapping = overlapping[:at]
		}
		e := operation.Input.(entry)
		implies := func(other porcupine.Operation) bool {
			later := other.Input.(entry)
			return later.Command == e.Command && later.Reply == e.Reply && other.Return < nextCall
		}
		if !reads[e.Command] || !slices.ContainsFunc(overlapping, implies) {
			kept = append(kept, operation)
		}
	}
	return kept
}

// numberTwins finds writes with an unknown outcome that differ only in the time of their call, such as increments.
// An earlier one can always stand in for a later one, so the search tries them in that order and not in all subsets.
func numberTwins(entries []entry) {
	last := map[string]entry{}
	for i, e := range entries {
		if e.Outcome != unknown || reads[e.Command] || e.Argument != "" {
			continue
		}
		if before, found := last[e.Object]; !found || before.Command == e.Command {
			entries[i].turn = before.turn + 1
			last[e.Object] = entries[i]
		}
	}
}

func (e entry) validate() error {
	switch {
	case e.Event != "":
		return nil
	case commands[e.Command] == nil:
		return fmt.Errorf("the model has no command %q", e.Command)
	case e.Outcome != acknowledged && e.Outcome != refused && e.Outcome != unknown:
		return fmt.Errorf("the outcome %q is not %s, %s or %s", e.Outcome, acknowledged, refused, unknown)
	case e.Return < e.Call:
		return errors.New("the operation returns before its call")
	}
	return nil
}
