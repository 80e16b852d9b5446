// Package airflowhandoff runs Apache Airflow tasks that are written in Go. Import it under the name handoff.
//
// A program registers its functions with [Tasks.Task], or defines a native Dag with [NewDag], and then calls Run.
// Airflow starts one process for each try of a task.
//
// # Functions
//
// Register func(*Context, Arguments) (Result, error) with [Typed], and func(*Context) (Result, error) with
// [Returning]. The result becomes the task's XCom. Values follow the rules of encoding/json. Use [DateTime], [Date],
// [TimeDelta], [Decimal] and [UUID] for Python's types.
//
// # Airflow
//
// [Pull] reads XComs. [Context] provides params, variables, connections, state stores, asset events and human input.
// The default log/slog logger writes to the task log.
//
// # Outcomes
//
// An ordinary error fails the try, and Airflow retries the task if it has retries left. To select another outcome,
// return the error from [Skip], [Fail], [Retry], [RetryAfter], [Reschedule] or [Defer].
//
// # Tests
//
// [NewTestContext] lets a unit test call a task function without Airflow.
package airflowhandoff
