// Verifies signed notes with Go's sumdb/note, and computes the root of blocks with sumdb/tlog.
//
//	go run verify_with_go.go VOTERS HASHES NOTE...
//
// It prints the root of the hashes, which stand one per line, and for each note the number of valid signatures.
package main

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	var verifiers []note.Verifier
	for _, line := range strings.Split(string(must(os.ReadFile(os.Args[1]))), "\n") {
		if strings.HasPrefix(line, "voter ") {
			verifiers = append(verifiers, must(note.NewVerifier(line[len("voter "):])))
		}
	}
	var stored []tlog.Hash
	reader := tlog.HashReaderFunc(func(indexes []int64) (found []tlog.Hash, _ error) {
		for _, index := range indexes {
			found = append(found, stored[index])
		}
		return found, nil
	})
	hashes := strings.Fields(string(must(os.ReadFile(os.Args[2]))))
	for number, hash := range hashes {
		stored = append(stored, must(tlog.StoredHashesForRecordHash(int64(number), must(tlog.ParseHash(hash)), reader))...)
	}
	fmt.Println(must(tlog.TreeHash(int64(len(hashes)), reader)))
	for _, path := range os.Args[3:] {
		fmt.Println(len(must(note.Open(must(os.ReadFile(path)), note.VerifierList(verifiers...))).Sigs))
	}
}
