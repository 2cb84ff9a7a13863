package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// encode turns operations such as "SET a=OK; GET=a" into a history of one object. Each begins after the one before it
// has returned, unless it starts with "&". The reply "?" is an unknown outcome, and "!" is a refusal.
func encode(text string) string {
	var lines strings.Builder
	encoder := json.NewEncoder(&lines)
	var now int64
	for client, operation := range strings.Split(text, "; ") {
		operation, overlaps := strings.CutPrefix(operation, "&")
		if !overlaps {
			now += 10
		}
		request, reply, _ := strings.Cut(operation, "=")
		e := entry{Client: client, Object: "k", Call: now, Return: now + 5, Outcome: acknowledged, Reply: reply}
		e.Command, e.Argument, _ = strings.Cut(request, " ")
		switch reply {
		case "?":
			e.Outcome = unknown
		case "!":
			e.Outcome = refused
		}
		if err := encoder.Encode(e); err != nil {
			panic(err)
		}
	}
	return lines.String()
}

func expect(t *testing.T, want porcupine.CheckResult, timeout time.Duration, histories map[string]string) {
	for name, text := range histories {
		h, err := readHistory(strings.NewReader(encode(text)))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, _ := check(h, timeout); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}

func TestLinearizableHistoriesAreAccepted(t *testing.T) {
	expect(t, porcupine.Ok, time.Minute, map[string]string{
		"register":             "GET=nil; SET a=OK; GET=a; SET b=OK; GET=b",
		"concurrent writes":    "SET a=OK; &SET b=OK; GET=a",
		"concurrent read":      "SET a=OK; SET b=OK; &GET=a",
		"lock":                 "DEL=0; SETNX a=OK; SETNX b=nil; GET=a; DEL=1; SETNX c=OK",
		"counter":              "GET=nil; INCR=2; &INCR=1; GET=2",
		"queue":                "LRANGE=; LPUSH a=1; LPUSH b=2; LRANGE=b a; RPOP=a; RPOP=b; RPOP=nil; LPUSH c=1",
		"script":               "MGET=nil nil; EVAL a=1 nil; EVAL b=2 a; MGET=2 b",
		"unknown, never run":   "SET a=OK; SET b=?; GET=a",
		"unknown, run late":    "SET a=?; SET b=OK; GET=b; GET=a",
		"unknown pop":          "LPUSH a=1; RPOP=?; LRANGE=a; RPOP=nil",
		"refusal, failed read": "INCR=1; INCR=!; GET=?; INCR=2",
	})
}

func TestManyUnknownIncrementsAreDecided(t *testing.T) {
	doubts := strings.Repeat("INCR=?; ", 60)
	expect(t, porcupine.Ok, time.Minute, map[string]string{"some have run": doubts + "GET=3; GET=30"})
	expect(t, porcupine.Illegal, time.Minute, map[string]string{"one is undone": doubts + "GET=30; GET=29"})
}

func TestManyConcurrentReadsAreDecided(t *testing.T) {
	waiting := "INCR=1; INCR=2; GET=2; " + strings.Repeat("&GET=2; ", 60)
	expect(t, porcupine.Ok, time.Minute, map[string]string{"all are fresh": waiting + "&INCR=3"})
	expect(t, porcupine.Illegal, time.Minute, map[string]string{"two are stale": waiting + "&GET=1; &GET=1; &GET=2"})
}

func TestAnomaliesAreRejected(t *testing.T) {
	expect(t, porcupine.Illegal, time.Minute, map[string]string{
		"stale read":             "SET a=OK; SET b=OK; GET=a",
		"lost write":             "SET a=OK; GET=nil",
		"read that is undone":    "SET a=OK; SET b=?; GET=b; GET=a",
		"read of a future write": "GET=a; SET a=?",
		"refused write that ran": "SET a=!; GET=a",
		"two holders of a lock":  "SETNX a=OK; &SETNX b=OK",
		"lock released twice":    "SETNX a=OK; DEL=1; DEL=1",
		"duplicate id":           "INCR=1; &INCR=1",
		"unknown, run twice":     "INCR=?; INCR=3",
		"job popped twice":       "LPUSH a=1; RPOP=a; &RPOP=a",
		"lost job":               "LPUSH a=1; RPOP=nil",
		"jobs out of order":      "LPUSH a=1; LPUSH b=2; RPOP=b",
		"job merged in the past": "LPUSH a=?; LPUSH b=1; LRANGE=b a",
		"half of a script":       "EVAL a=?; EVAL b=1 nil; MGET=2 b",
	})
}

func TestATimeoutIsNoSuccess(t *testing.T) {
	var text strings.Builder
	for n := range 40 {
		fmt.Fprintf(&text, "SET %d=?; ", n)
	}
	expect(t, porcupine.Unknown, 10*time.Millisecond, map[string]string{"2^40 subsets": text.String() + "GET=x"})
}

func TestMalformedHistoriesAreErrors(t *testing.T) {
	for _, text := range []string{
		"",
		encode("SET a=!"),
		encode("APPEND a=1"),
		encode("GET=nil") + "{",
		`{"command": "GET", "outcome": "fine"}`,
		`{"command": "GET", "outcome": "acknowledged", "call": 2, "return": 1}`,
		`{"command": "GET", "outcome": "acknowledged", "result": "a"}`,
	} {
		if _, err := readHistory(strings.NewReader(text)); err == nil {
			t.Errorf("no error for %q", text)
		}
	}
}

func TestARejectedHistoryIsDrawnWithItsEvents(t *testing.T) {
	folder := t.TempDir()
	path := filepath.Join(folder, "history.jsonl")
	text := encode("SET a=OK; GET=nil") + `{"event": "kill the primary", "call": 17}`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if result, err := run(path, time.Minute); result != porcupine.Illegal || err != nil {
		t.Fatal(result, err)
	}
	page, err := os.ReadFile(filepath.Join(folder, "history.html"))
	if err != nil || !strings.Contains(string(page), "kill the primary") {
		t.Fatal("the page does not show the event:", err)
	}
}
