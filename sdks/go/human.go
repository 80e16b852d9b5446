package airflowhandoff

import (
	"fmt"
	"time"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

// Question is a human-in-the-loop request.
type Question struct {
	Subject  string
	Body     string   // Markdown
	Options  []string // defaults to OK
	Defaults []string // chosen on timeout; without them, a timeout fails the task
	Multiple bool     // whether the user can choose more than one option
	Timeout  time.Duration
	Params   map[string]any // form fields by name: an initial value, or a [Field]

	AssignedUsers []messages.HITLUser // nil means all users; an empty list fails the task

	// An answer applies only to the Body, Options and Params that were shown. If those of the question just answered
	// differ when the function runs again, it is asked once more. A second change, or a change of an earlier question,
	// fails the task. Set AllowChanges to apply the answer instead, for a question with a timestamp or a live count.
	AllowChanges bool
	Strict       bool // overrides AllowChanges
}

// Answer is the user's response, or the defaults if the request timed out.
type Answer struct {
	Options  []string
	Params   map[string]any // the form's values; [Answer.Field] decodes one
	By       string         // the name of the user who answered
	ByID     string         // the ID of that user
	At       time.Time      // when the answer was given
	TimedOut bool
}

// Choice returns the first option that was chosen.
func (a Answer) Choice() string {
	if len(a.Options) == 0 {
		return ""
	}
	return a.Options[0]
}

// AskHuman requests input from a user and returns the answer.
//
// The first call returns an error that the task must return: it makes the process exit while the request is pending.
// After the answer, the function runs again from the start in a new process, and this call returns the answer. Code
// before the call must therefore be cheap and safe to repeat. Concurrent calls are asked in turn, and must come in
// the same order each time.
//
// The Dag does not declare the question, so a user gets past it by marking a later task as successful, or this one
// before it asks. For an approval in a native Dag, use [Dag.Approval], [Dag.ApprovalWith] or [Dag.ApproveValue].
func (c *Context) AskHuman(question Question) (Answer, error) {
	return c.askQuestion(question, false)
}

func (c *Context) askQuestion(question Question, isOnlyQuestion bool) (Answer, error) {
	if len(question.Options) == 0 {
		question.Options = []string{"OK"}
	}
	c.questionLock.Lock()
	defer c.questionLock.Unlock()
	if c.suspension != nil {
		return Answer{}, c.suspension
	}
	if c.questionError != nil {
		return Answer{}, c.questionError
	}
	form, err := buildForm(question.Params)
	if err != nil {
		return Answer{}, err
	}
	asked := describeCall(question, form.fields, isOnlyQuestion)
	if index := c.advance(asked); index < len(c.answers) {
		change := c.findRefusedChange(index, asked)
		if change == "" {
			event := c.useAnswer(asked)
			if c.readRecord(index).Values == "" {
				event = form.upgradeEvent(event)
			}
			return parseAnswer(question, form, event)
		}
		if err := c.discardAnswer(&question, &asked, change); err != nil {
			return Answer{}, err
		}
	}
	if question.AssignedUsers != nil && len(question.AssignedUsers) == 0 {
		return Answer{}, Fail("AssignedUsers names no user. To let any user answer, leave it nil.")
	}
	detail := messages.CreateHITLDetailPayload{TIID: c.id, Subject: question.Subject, Body: question.Body,
		Options: question.Options, Defaults: question.Defaults, Params: form.fields,
		AssignedUsers: append([]messages.HITLUser{}, question.AssignedUsers...)}
	if question.Multiple {
		detail.Multiple = new(true)
	}
	if _, err := Send(c, detail); err != nil {
		return Answer{}, err
	}
	message := messages.AwaitInputTask{NextMethod: askMethod, Timeout: formatTimeout(question.Timeout),
		NextKwargs: object{answersKey: c.answers, subjectKey: question.Subject, contentKey: c.describeNewQuestion(asked)}}
	if c.resumed != nil {
		message.NextKwargs[resumeKey] = c.resumed
	}
	c.suspension = &outcome{reason: "the task is awaiting input", suspend: message}
	return Answer{}, c.suspension
}

func parseAnswer(question Question, form form, event map[string]any) (Answer, error) {
	if reason, failed := event["error"].(string); failed {
		// A timeout is final, because a retry would ask the question again.
		return Answer{}, Fail(fmt.Sprintf("the request %q was not answered: %s", question.Subject, reason))
	}
	values, err := form.readValues(event)
	if err != nil {
		return Answer{}, err
	}
	answer := Answer{Params: values, TimedOut: event["timedout"] == true}
	user, _ := event["responded_by_user"].(map[string]any)
	answer.By, _ = user["name"].(string)
	answer.ByID, _ = user["id"].(string)
	if at := event["responded_at"]; at != nil {
		if err := convert(at, &answer.At, codec.Exact); err != nil {
			return Answer{}, fmt.Errorf("cannot read the time of the answer: %w", err)
		}
	}
	answer.Options = listChosenOptions(event)
	Logger(sdkLogger).Info("Received an answer.", "subject", question.Subject, "options", answer.Options, "user", answer.By)
	return answer, nil
}

func listChosenOptions(event object) (chosen []string) {
	options, _ := event["chosen_options"].([]any)
	for _, option := range options {
		chosen = append(chosen, fmt.Sprint(option))
	}
	return chosen
}
