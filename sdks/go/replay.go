package airflowhandoff

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"airflowhandoff/internal/codec"
	"airflowhandoff/messages"
)

// The next_method of a task that is awaiting input, and the keys of its next_kwargs.
const (
	askMethod  = "handoff_sdk.ask_human"
	answersKey = "handoff_sdk_answers"
	subjectKey = "handoff_sdk_subject"
	contentKey = "handoff_sdk_content"
	resumeKey  = "handoff_sdk_resume"
)

const (
	changeRemedy  = "Read data that can change only once, and keep it in the task state store (ctx.State())."
	orderRemedy   = "If concurrent calls can change their order, ask before you start them."
	clearWarning  = "Clearing the task asks every question again, and repeats the steps between them."
	answerNotice  = "**Asked again. The question changed after the last answer, so that answer does not apply.**"
	timeoutNotice = "**Asked again. The question changed before it timed out.**"
)

// replay is the progress of a function through its questions. Copies of a Context share it.
type replay struct {
	questionLock  sync.Mutex      // makes goroutines ask in turn
	answers       []any           // the answers that this try has received
	replayedCount int             // how many of them have been replayed or passed over
	shown         map[int]content // what each replayed question has shown in this process, by index
	questionError error           // set if a changed question must fail the task, even if the function continues
	suspension    error           // set once a question is open, because a second one would replace it
}

// content is the record of what a question shows. Earlier releases recorded only a part of it, or nothing.
type content struct {
	Digest     string   `json:"digest,omitempty"`
	Options    []string `json:"options,omitempty"`
	Fields     []string `json:"fields,omitempty"`
	Values     string   `json:"values,omitempty"` // the digest of the form, with its initial values
	Assignees  []string `json:"assignees,omitempty"`
	Strict     bool     `json:"strict,omitempty"`
	AskedAgain bool     `json:"asked_again,omitempty"`
	Twins      []int    `json:"twins,omitempty"` // the earlier questions that showed the same when this one was asked
}

// call is a question as the running function asks it.
type call struct {
	subject string
	content
	isOnlyQuestion bool // its subject is then content, instead of its name
}

// answerRecord is an answer that this try has received.
type answerRecord struct {
	subject string
	content
	event object
}

// checkReplayComplete fails a function that has returned although a question has failed, is open or was not
// repeated.
func (r *replay) checkReplayComplete() error {
	r.questionLock.Lock()
	defer r.questionLock.Unlock()
	if r.suspension != nil {
		return Fail("The function returned while its question was open. Return the error of AskHuman, also from " +
			"a goroutine.")
	}
	if r.questionError != nil {
		return r.questionError
	}
	return r.checkUnreadAnswers(true)
}

// checkEarlyOutcome returns the function's error, or a failure if the task would continue past an unread strict answer.
// A deferred or rescheduled task continues without its answers.
func (r *replay) checkEarlyOutcome(err error) error {
	selected := findOutcome(err)
	if selected == nil || (selected.suspend == nil && selected.kind != ErrSkip) {
		return err
	}
	r.questionLock.Lock()
	defer r.questionLock.Unlock()
	if failure := r.checkUnreadAnswers(selected.suspend != nil); failure != nil {
		return failure
	}
	return err
}

// checkUnreadAnswers reports the answers that the function has not asked for again. A strict one may fail the task.
func (r *replay) checkUnreadAnswers(mayFail bool) error {
	for _, index := range r.listUnread() {
		answer := r.readRecord(index)
		if answer.hasOneOption() {
			continue
		}
		text := fmt.Sprintf("Question %d (%q) is no longer asked, so its answer [%s] was not read. %s %s", index+1,
			answer.subject, strings.Join(listChosenOptions(answer.event), ", "), changeRemedy, orderRemedy)
		if mayFail && answer.Strict {
			return Fail(text)
		}
		Logger(sdkLogger).Warn(text)
	}
	return nil
}

func (r *replay) listUnread() (indexes []int) {
	for index := r.replayedCount; index < len(r.answers); index++ {
		if stored, _ := r.answers[index].(object); stored["dropped"] != true {
			indexes = append(indexes, index)
		}
	}
	return indexes
}

// readAnswers returns the answers that this try has received.
func readAnswers(tiContext messages.TIRunContext) []any {
	if tiContext.NextMethod != askMethod {
		return nil
	}
	kwargs, _ := tiContext.NextKwargs.(object)
	earlierAnswers, _ := kwargs[answersKey].([]any)
	latest := object{"subject": kwargs[subjectKey], "content": kwargs[contentKey], "event": kwargs["event"]}
	return append(earlierAnswers, latest)
}

func (r *replay) readRecord(index int) (answer answerRecord) {
	stored, _ := r.answers[index].(object)
	answer.subject, _ = stored["subject"].(string)
	answer.event, _ = stored["event"].(object)
	if stored["content"] != nil {
		_ = convert(stored["content"], &answer.content, codec.Exact) // this SDK wrote it
	}
	return answer
}

func (a answerRecord) hasOneOption() bool { return len(a.Options) == 1 }

func (a answerRecord) isFromUser() bool {
	return a.event["error"] == nil && a.event["timedout"] != true
}

// describeCall returns what a question shows. form has its fields as Airflow stores them.
func describeCall(question Question, form object, isOnlyQuestion bool) call {
	hash := sha256.New()
	for _, part := range append([]string{question.Subject, question.Body}, question.Options...) {
		fmt.Fprintf(hash, "%d:%s", len(part), part)
	}
	valuesText, _ := json.Marshal(form) // it sorts the keys of maps
	shown := content{
		Digest:  fmt.Sprintf("v1:%x", hash.Sum(nil)), // the same as in the other SDKs
		Options: question.Options,
		Fields:  slices.Sorted(maps.Keys(form)),
		Values:  fmt.Sprintf("%x", sha256.Sum256(valuesText)),
		Strict:  question.Strict || !question.AllowChanges,
	}
	for _, user := range question.AssignedUsers {
		shown.Assignees = append(shown.Assignees, user.ID)
	}
	return call{question.Subject, shown, isOnlyQuestion}
}

// describeChange returns "" if a question is as recorded, as far as it is recorded.
func (a answerRecord) describeChange(asked call) string {
	switch {
	case a.subject != asked.subject:
		return fmt.Sprintf("its subject is now %q", asked.subject)
	case a.Digest == "":
		return ""
	case !slices.Equal(a.Options, asked.Options):
		return "its options differ"
	case a.Digest != asked.Digest:
		return "its body differs"
	case a.Values != "" && a.Values != asked.Values:
		return "its form or its initial values differ"
	}
	return ""
}

// hasLostAssignment reports whether the assignees have changed, so that the user who has answered may not be one.
func (a answerRecord) hasLostAssignment(asked call) bool {
	if len(asked.Assignees) == 0 || !a.isFromUser() || a.Values == "" {
		return false
	}
	isRemoved := func(id string) bool { return !slices.Contains(asked.Assignees, id) }
	user, _ := a.event["responded_by_user"].(object)
	id, _ := user["id"].(string)
	return isRemoved(id) && (len(a.Assignees) == 0 || slices.ContainsFunc(a.Assignees, isRemoved)) // A delegate is not listed.
}

// advance passes over the questions with one option that are no longer asked, and returns the index of the answer
// that belongs to a call. That is len(r.answers) for a new question.
func (r *replay) advance(asked call) int {
	var applicable, sameSubject, reworded []int
	fallback := len(r.answers)
	for _, index := range r.listUnread() {
		answer := r.readRecord(index)
		if answer.subject == asked.subject && r.findRefusedChange(index, asked) == "" {
			applicable = append(applicable, index)
			break
		}
		if answer.subject == asked.subject {
			sameSubject = append(sameSubject, index)
		} else if r.mayBeChangedLatest(index, asked) {
			reworded = append(reworded, index)
		}
		if !answer.hasOneOption() {
			fallback = index
			break
		}
	}
	index := slices.Concat(applicable, sameSubject, reworded, []int{fallback})[0]
	for _, answer := range r.answers[r.replayedCount:index] {
		answer.(object)["dropped"] = true
	}
	r.replayedCount = index
	return index
}

// mayBeChangedLatest reports whether a call can be a new version of the question just answered, which has this index.
func (r *replay) mayBeChangedLatest(index int, asked call) bool {
	answer := r.readRecord(index)
	// Steps such as "Fix the file" and "Upload the rates" all have the same option. And if another question replaced
	// one that was not approved, its approval would overrule that answer.
	isApproved := slices.Equal(listChosenOptions(answer.event), []string{"Approve"})
	mayBeReworded := (isApproved || asked.isOnlyQuestion) && !answer.hasOneOption()
	if !mayBeReworded && dropDigits(answer.subject) != dropDigits(asked.subject) {
		return false
	}
	hasSameOptions := answer.Digest == "" || slices.Equal(answer.Options, asked.Options)
	hasSameFields := answer.Values == "" || slices.Equal(answer.Fields, asked.Fields)
	isSimilar := answer.subject == asked.subject || asked.isOnlyQuestion || hasSameOptions && hasSameFields
	return isSimilar && index == len(r.answers)-1
}

func dropDigits(subject string) string {
	return strings.Join(strings.FieldsFunc(subject, func(char rune) bool { return '0' <= char && char <= '9' }), "")
}

// findRefusedChange describes the change because of which an answer must not apply to a call, or returns "".
func (r *replay) findRefusedChange(index int, asked call) string {
	answer := r.readRecord(index)
	change := answer.describeChange(asked)
	if change == "" && asked.Strict && answer.hasLostAssignment(asked) {
		return "it has other assignees"
	}
	if change == "" {
		return ""
	}
	for otherIndex := range r.answers {
		other := r.readRecord(otherIndex)
		isEqual := other.Digest != "" && other.describeChange(asked) == ""
		if isEqual && (asked.Strict || !r.areTwins(index, otherIndex)) {
			return fmt.Sprintf("it now equals question %d, which would get the wrong answer", otherIndex+1)
		}
	}
	if asked.Strict || answer.subject != asked.subject && !asked.isOnlyQuestion {
		return change
	}
	return ""
}

// areTwins reports whether two questions showed the same when the later one was asked, as in a loop.
func (r *replay) areTwins(firstIndex, secondIndex int) bool {
	return slices.Contains(r.readRecord(max(firstIndex, secondIndex)).Twins, min(firstIndex, secondIndex)+1)
}

// useAnswer returns the event of the next answer.
func (r *replay) useAnswer(asked call) object {
	if r.shown == nil {
		r.shown = map[int]content{}
	}
	r.shown[r.replayedCount] = asked.content
	r.replayedCount++
	return r.readRecord(r.replayedCount - 1).event
}

// discardAnswer discards the next answer, and prepares its changed question to be asked again. It fails the task if
// the question cannot be asked again.
func (r *replay) discardAnswer(question *Question, asked *call, change string) error {
	index := r.replayedCount
	answer := r.readRecord(index)
	heading := fmt.Sprintf("Question %d (%q) changed after it was asked: %s.", index+1, answer.subject, change)
	remedy := changeRemedy + " Set AllowChanges if only a count or a time changes. " + orderRemedy
	if !r.mayBeChangedLatest(index, *asked) {
		r.questionError = Fail(fmt.Sprintf("%s %s %s", heading, remedy, clearWarning))
	} else if answer.AskedAgain {
		r.questionError = Fail(fmt.Sprintf("%s It has already been asked again. %s %s", heading, remedy, clearWarning))
	}
	if r.questionError != nil {
		return r.questionError
	}
	Logger(sdkLogger).Warn(fmt.Sprintf("%s Asking it again. %s", heading, remedy))
	r.answers = r.answers[:index]
	asked.AskedAgain = true
	notice := timeoutNotice
	if answer.isFromUser() {
		notice = answerNotice
		question.Defaults = nil // A timeout must not overrule that user.
	}
	question.Body = strings.TrimSuffix(notice+"\n\n"+question.Body, "\n\n")
	return nil
}

// describeNewQuestion returns the record of a call, with the replayed questions that show the same.
func (r *replay) describeNewQuestion(asked call) content {
	for index := range r.replayedCount {
		if shown := r.shown[index]; shown.Digest == asked.Digest && shown.Values == asked.Values {
			asked.Twins = append(asked.Twins, index+1)
		}
	}
	return asked.content
}

// copyValue returns a deep copy of a decoded value, so that a function cannot change a recorded answer.
func copyValue(value any) any {
	switch value := value.(type) {
	case object:
		entries := make(object, len(value))
		for key, item := range value {
			entries[key] = copyValue(item)
		}
		return entries
	case []any:
		items := make([]any, len(value))
		for index, item := range value {
			items[index] = copyValue(item)
		}
		return items
	}
	return value
}
