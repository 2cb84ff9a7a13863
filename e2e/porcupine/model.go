package main

import (
	"fmt"
	"hash/maphash"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"
)

// null is how a history writes a null reply. The elements of an array are separated by spaces.
const null = "nil"

// state is one object of the workload. Each kind of object uses only some of the fields.
type state struct {
	// value is a string, or the elements of a list from left to right. It is empty if the key is missing.
	value string
	// count is a counter. It is 0 if the key is missing.
	count int
	// twins is the number of twins that have taken effect.
	twins int
}

// command is the sequential specification of a command: it returns the reply and the next state.
type command func(s state, argument string) (string, state)

var commands = map[string]command{
	"GET": func(s state, _ string) (string, state) {
		if s.count > 0 {
			return strconv.Itoa(s.count), s
		}
		return orNull(s.value), s
	},
	"SET": func(_ state, value string) (string, state) {
		return "OK", state{value: value}
	},
	"SETNX": func(s state, value string) (string, state) {
		if s.value != "" {
			return null, s
		}
		return "OK", state{value: value}
	},
	"DEL": func(s state, _ string) (string, state) {
		if s.value == "" {
			return "0", s
		}
		return "1", state{}
	},
	"INCR": func(s state, _ string) (string, state) {
		return strconv.Itoa(s.count + 1), state{count: s.count + 1}
	},
	"LPUSH": func(s state, element string) (string, state) {
		list := strings.TrimSpace(element + " " + s.value)
		return strconv.Itoa(strings.Count(list, " ") + 1), state{value: list}
	},
	"RPOP": func(s state, _ string) (string, state) {
		last := strings.LastIndexByte(s.value, ' ') + 1
		return orNull(s.value[last:]), state{value: strings.TrimSpace(s.value[:last])}
	},
	"LRANGE": func(s state, _ string) (string, state) {
		return s.value, s
	},
	// The script increments one key and replaces another. It returns the new count and the old value.
	"EVAL": func(s state, value string) (string, state) {
		return fmt.Sprint(s.count+1, " ", orNull(s.value)), state{value: value, count: s.count + 1}
	},
	// Reads both keys of the script.
	"MGET": func(s state, _ string) (string, state) {
		if s.count == 0 {
			return null + " " + null, s
		}
		return fmt.Sprint(s.count, " ", s.value), s
	},
}

var reads = map[string]bool{"GET": true, "LRANGE": true, "MGET": true}

func orNull(value string) string {
	if value == "" {
		return null
	}
	return value
}

var hashSeed = maphash.MakeSeed()

// model specifies one object. The input of an operation is its entry, which also holds the reply.
var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, input, _ any) (bool, any) {
		e := input.(entry)
		reply, after := commands[e.Command](before.(state), e.Argument)
		after.twins = before.(state).twins
		if e.turn > 0 {
			after.twins++
			return e.turn == after.twins, after
		}
		return e.Outcome == unknown || reply == e.Reply, after
	},
	Hash: func(s any) uint64 { return maphash.Comparable(hashSeed, s.(state)) },
	DescribeOperation: func(input, _ any) string {
		e := input.(entry)
		if e.Outcome == unknown {
			return fmt.Sprintf("%s %s -> unknown (%s)", e.Command, e.Argument, e.Reply)
		}
		return fmt.Sprintf("%s %s -> %s", e.Command, e.Argument, e.Reply)
	},
	DescribeState: func(s any) string { return fmt.Sprintf("%+v", s) },
}
