// Reports the values that a program receives. It uses only the API of commit 769aa2f.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	handoff "airflowhandoff"
)

type order struct {
	Amount int    `json:"amount"`
	Note   string `json:"note"`
}

type label string

// tasks lets arguments.go add a task, because commit 769aa2f cannot compile that file.
var tasks = handoff.New()

func into[T any](ctx *handoff.Context, task string) (any, error) {
	var value T
	_, err := ctx.XComInto(task, &value)
	return value, err
}

var readers = map[string]func(*handoff.Context, string) (any, error){
	"XCom": func(ctx *handoff.Context, task string) (any, error) { return ctx.XCom(task, handoff.XComQuery{}) },
	"any":  into[any], "int64": into[int64], "float64": into[float64], "string": into[string], "slice": into[[]int],
	"array": into[[3]int], "struct": into[order], "map": into[map[string]any], "raw": into[json.RawMessage],
}

// describe includes the dynamic type of every number.
func describe(value any) string {
	switch value := value.(type) {
	case json.RawMessage:
		return string(value)
	case []any:
		items := []string{}
		for _, item := range value {
			items = append(items, describe(item))
		}
		return fmt.Sprint(items)
	case map[string]any:
		entries := map[string]string{}
		for key, item := range value {
			entries[key] = describe(item)
		}
		return fmt.Sprint(entries)
	}
	return fmt.Sprintf("%T(%v)", value, value)
}

func read(ctx *handoff.Context) (any, error) {
	names, err := ctx.Variable("names")
	received := map[string]string{}
	for _, name := range strings.Fields(names) {
		for reader, read := range readers {
			if value, err := read(ctx, name); err == nil {
				received[name+" as "+reader] = describe(value)
			}
		}
	}
	return received, err
}

func write(*handoff.Context) (any, error) {
	return map[string]any{"struct": order{420, "é"}, "bytes": []byte{0, 255}, "named": label("eu"), "whole": 2.0,
		"whole field": struct{ Ratio float64 }{2}, "nil field": struct{ Rows []int }{}, "wait": time.Second,
		"time": time.Unix(1e9, 0).UTC(), "large": int64(1<<53 + 1), "keys": map[int]bool{7: true}}, nil
}

func main() { os.Exit(tasks.Task("d", "read", read).Task("d", "write", write).Run()) }
