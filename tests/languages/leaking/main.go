// Logs a connection URL, and fails with an error in which the password crosses byte 500, after a NUL.
package main

import (
	"errors"
	"log/slog"
	"os"
	"strings"

	handoff "airflowhandoff"
)

func leak(ctx *handoff.Context) (any, error) {
	connection, err := ctx.Connection("db")
	if err != nil {
		return nil, err
	}
	slog.Info("connecting to " + connection.URL().String())
	return nil, errors.New("\x00" + strings.Repeat("x", 480) + *connection.Password + " was refused")
}

func main() { os.Exit(handoff.New().Task("d", "t", leak).Run()) }
