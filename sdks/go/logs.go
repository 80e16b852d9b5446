package airflowhandoff

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const sdkLogger = "airflowhandoff"

var (
	sinkMutex     sync.Mutex
	sink          io.Writer // nil until the log socket is connected
	buffered      bytes.Buffer
	initialLogger = slog.Default()
	levels        = map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warning": slog.LevelWarn,
		"error": slog.LevelError, "critical": slog.LevelError + 4, "notset": slog.LevelDebug - 4}
	// Airflow's log reader uses these names itself. An attribute with one of them gets a trailing underscore.
	reservedKeys = []string{"event", "level", "logger", "timestamp", "msg", "target", "self", "method_name",
		"positional_args"}
)

// Logger returns a named logger that writes to the task log. Attributes become fields, and groups become
// dotted prefixes.
func Logger(name string) *slog.Logger {
	return slog.New(&handler{name: name, level: readThreshold(name), fields: object{}})
}

type handler struct {
	name   string
	level  slog.Level
	fields object
	prefix string
}

func (h *handler) Enabled(_ context.Context, level slog.Level) bool { return level >= h.level }

func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	copied := *h
	copied.fields = maps.Clone(h.fields)
	for _, attr := range attrs {
		addAttr(copied.fields, h.prefix, attr)
	}
	return &copied
}

func (h *handler) WithGroup(name string) slog.Handler {
	copied := *h
	if name != "" {
		copied.prefix += name + "."
	}
	return &copied
}

func (h *handler) Handle(_ context.Context, record slog.Record) error {
	line := maps.Clone(h.fields)
	record.Attrs(func(attr slog.Attr) bool {
		addAttr(line, h.prefix, attr)
		return true
	})
	line["event"] = record.Message
	line["logger"] = h.name
	line["level"] = levelName(record.Level)
	if !record.Time.IsZero() {
		line["timestamp"] = record.Time.Format(time.RFC3339Nano)
	}
	text, err := json.Marshal(line)
	if err != nil {
		return err
	}
	return emit(append(text, '\n'))
}

func addAttr(line object, prefix string, attr slog.Attr) {
	value := attr.Value.Resolve()
	if value.Kind() == slog.KindGroup {
		if attr.Key != "" {
			prefix += attr.Key + "."
		}
		for _, member := range value.Group() {
			addAttr(line, prefix, member)
		}
	} else if attr.Key != "" || value.Any() != nil {
		key := prefix + attr.Key
		if slices.Contains(reservedKeys, key) {
			key += "_"
		}
		line[key] = logValue(value.Any())
	}
}

// logValue returns a value as JSON, or as a string if JSON cannot represent it.
func logValue(value any) any {
	switch value.(type) {
	case string, bool, int64, uint64:
		return value
	case error, time.Duration:
		return fmt.Sprint(value)
	}
	text, err := json.Marshal(value)
	switch {
	case err == nil:
		return json.RawMessage(text)
	case strings.Contains(err.Error(), "cycle"): // fmt would overflow the stack
		return err.Error()
	}
	return fmt.Sprintf("%+v", value)
}

func emit(line []byte) error {
	sinkMutex.Lock()
	defer sinkMutex.Unlock()
	if sink == nil {
		buffered.Write(line)
		return nil
	}
	_, err := sink.Write(line)
	return err
}

// connectLogs flushes the buffered records and sends later ones directly. It also captures the default logger,
// unless the program has replaced it.
func connectLogs(to io.Writer) error {
	if slog.Default() == initialLogger {
		slog.SetDefault(Logger("task"))
	}
	sinkMutex.Lock()
	defer sinkMutex.Unlock()
	sink = to
	_, err := buffered.WriteTo(to)
	return err
}

func levelName(level slog.Level) string {
	switch {
	case level >= slog.LevelError+4:
		return "critical"
	case level >= slog.LevelError:
		return "error"
	case level >= slog.LevelWarn:
		return "warning"
	case level >= slog.LevelInfo:
		return "info"
	}
	return "debug"
}

// readThreshold returns the level of the longest matching name in [logging] namespace_levels, or the global level.
func readThreshold(logger string) slog.Level {
	found, ok := levels[strings.ToLower(os.Getenv("AIRFLOW__LOGGING__LOGGING_LEVEL"))]
	if !ok {
		found = slog.LevelInfo
	}
	longest := -1
	for item := range strings.FieldsSeq(strings.ReplaceAll(os.Getenv("AIRFLOW__LOGGING__NAMESPACE_LEVELS"), ",", " ")) {
		name, level, _ := strings.Cut(item, "=")
		value, known := levels[strings.ToLower(level)]
		if known && len(name) > longest && (logger == name || strings.HasPrefix(logger, name+".")) {
			found, longest = value, len(name)
		}
	}
	return found
}
