// The program of stubs.py. The benchmark builds it in a starter project.
package main

import (
	"fmt"
	"log/slog"
	"os"

	handoff "airflowhandoff"
)

func double(*handoff.Context) ([]int64, error) {
	values := []int64{1, 2, 3}
	slog.Info("doubling", "count", len(values))
	for index := range values {
		values[index] *= 2
	}
	return values, nil
}

func main() {
	program := handoff.New()
	for _, dagID := range []string{"airflow_10", "airflow_1000", "handoff_10", "handoff_1000"} {
		for number := range 10 {
			program.Task(dagID, fmt.Sprintf("double_%d", number), handoff.Returning(double))
		}
	}
	os.Exit(program.Run())
}
