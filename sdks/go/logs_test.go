package airflowhandoff

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/slogtest"
	"time"
)

func captureLogs(t *testing.T) *bytes.Buffer {
	var output bytes.Buffer
	if err := connectLogs(&output); err != nil {
		t.Fatal(err)
	}
	output.Reset()
	return &output
}

func parseRecord(t *testing.T, output *bytes.Buffer) (record object) {
	if err := json.Unmarshal(output.Bytes(), &record); err != nil {
		t.Fatal(err)
	}
	return record
}

func TestHandlerContract(t *testing.T) {
	var output *bytes.Buffer
	standardKeys := strings.NewReplacer("event", slog.MessageKey, "timestamp", slog.TimeKey)
	slogtest.Run(t, func(t *testing.T) slog.Handler {
		output = captureLogs(t)
		return Logger("test").Handler()
	}, func(t *testing.T) object {
		nested := object{}
		for key, value := range parseRecord(t, output) {
			group, path := nested, strings.Split(standardKeys.Replace(key), ".")
			for _, name := range path[:len(path)-1] {
				if group[name] == nil {
					group[name] = object{}
				}
				group = group[name].(object)
			}
			group[path[len(path)-1]] = value
		}
		return nested
	})
}

func TestDefaultLoggerKeepsLevelAndAttributes(t *testing.T) {
	output := captureLogs(t)
	slog.Warn("slow", "ratio", math.NaN(), "event", "click", "took", 1500*time.Millisecond, slog.Group("db", "rows", 3))
	record := parseRecord(t, output)
	for key, want := range (object{"event": "slow", "level": "warning", "ratio": "NaN", "event_": "click", "took": "1.5s",
		"db.rows": 3.0}) {
		if record[key] != want {
			t.Errorf("%s: got %v, want %v", key, record[key], want)
		}
	}
}
