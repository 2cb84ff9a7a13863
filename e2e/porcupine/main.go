// Checks with Porcupine whether a history of the end-to-end tests is linearizable.
//
//	go run . [-timeout 30s] HISTORY.jsonl
//
// It prints "Ok", "Illegal OBJECT", or "Unknown OBJECT" after a timeout. Unless the result is "Ok", it draws the
// operations on that object in HISTORY.html, and exits with status 1. Other errors exit with status 2.
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// check returns the worst result among the objects, and the object that has it.
func check(h history, timeout time.Duration) (result porcupine.CheckResult, object string) {
	result = porcupine.Ok
	for _, name := range slices.Sorted(maps.Keys(h.objects)) {
		switch porcupine.CheckOperationsTimeout(model, h.objects[name], timeout) {
		case porcupine.Illegal:
			return porcupine.Illegal, name
		case porcupine.Unknown:
			result, object = porcupine.Unknown, name
		}
	}
	return result, object
}

func run(path string, timeout time.Duration) (porcupine.CheckResult, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	h, err := readHistory(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	result, object := check(h, timeout)
	fmt.Println(strings.TrimSpace(string(result) + " " + object))
	if result == porcupine.Ok {
		return result, nil
	}
	// Collecting the partial linearizations is slow, so it is done only for the object that failed.
	_, info := porcupine.CheckOperationsVerbose(model, h.objects[object], timeout)
	info.AddAnnotations(h.events)
	return result, porcupine.VisualizePath(model, info, strings.TrimSuffix(path, filepath.Ext(path))+".html")
}

func main() {
	timeout := flag.Duration("timeout", 30*time.Second, "time limit for each object")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: porcupine [-timeout DURATION] HISTORY.jsonl")
		os.Exit(2)
	}
	result, err := run(flag.Arg(0), *timeout)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	if result != porcupine.Ok {
		os.Exit(1)
	}
}
