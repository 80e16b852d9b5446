package airflowhandoff

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"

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

const changeRemedy = "Read data that can change only once, and keep it in the task state store (ctx.State())."

// replay is the progress of a function through its questions. Copies of a Context share it.
type replay struct {
	questionLock  sync.Mutex // makes goroutines ask in turn
	answers       []any      // the answers that this try has received
	replayedCount int        // how many of them have been replayed
	mismatched    []int      // the indexes of those that met another question, and so were not returned
	shownDigests  []string   // the digest that each of those has had in this process
	questionError error      // set if a changed question must fail the task, even if the function continues
	suspension    error      // set once a question is open, because a second one would replace it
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

const orderRemedy = "If concurrent calls can change their order, ask before you start them."

// checkUnreadAnswers reports the answers that the function has not asked for again. A strict one may fail the task.
func (r *replay) checkUnreadAnswers(mayFail bool) error {
	for index, answer := range r.answers {
		if index < r.replayedCount && !slices.Contains(r.mismatched, index) {
			continue
		}
		recorded, _ := answer.(object)
		event, _ := recorded["event"].(object)
		text := fmt.Sprintf("Question %d (%q) is no longer asked, so its answer [%s] was not read. %s %s", index+1,
			recorded["subject"], strings.Join(listChosenOptions(event), ", "), changeRemedy, orderRemedy)
		if mayFail && isStrict(answer) {
			return Fail(text)
		}
		Logger(sdkLogger).Warn(text)
	}
	return nil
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

// describeContent returns the record of what a new question shows, with the replayed questions that show the same.
func (c *Context) describeContent(question Question) object {
	digest := computeDigest(question)
	content := object{"digest": digest, "options": question.Options}
	if question.Strict {
		content["strict"] = true
	}
	var twins []int
	for index, shown := range c.shownDigests {
		if shown == digest {
			twins = append(twins, index+1)
		}
	}
	if len(twins) > 0 {
		content["twins"] = twins
	}
	return content
}

// areTwins reports whether two questions showed the same when the later one was asked, as in a loop.
func (c *Context) areTwins(first, second int) bool {
	twins, _ := getContent(c.answers[max(first, second)-1])["twins"].([]any)
	return slices.Contains(twins, any(int64(min(first, second))))
}

// computeDigest returns the same digest as the other SDKs.
func computeDigest(question Question) string {
	hash := sha256.New()
	for _, part := range append([]string{question.Subject, question.Body}, question.Options...) {
		fmt.Fprintf(hash, "%d:%s", len(part), part)
	}
	return fmt.Sprintf("v1:%x", hash.Sum(nil))
}

// getContent returns nil for an answer that an earlier release recorded.
func getContent(answer any) object {
	recorded, _ := answer.(object)
	content, _ := recorded["content"].(object)
	return content
}

func isStrict(answer any) bool {
	return getContent(answer)["strict"] == true
}

// checkQuestion returns an error if the recorded answer must not apply to the question.
func (c *Context) checkQuestion(recorded object, question Question, allowsRewording bool) error {
	if recorded["subject"] != question.Subject && !allowsRewording {
		c.mismatched = append(c.mismatched, c.replayedCount-1)
		if slices.ContainsFunc(c.answers[c.replayedCount-1:], isStrict) { // A retry would not know that answer.
			c.questionError = c.checkUnreadAnswers(true)
			return c.questionError
		}
		return fmt.Errorf("question %d changed from %q to %q: a task must ask the same questions in the same order "+
			"each time it runs. %s %s",
			c.replayedCount, recorded["subject"], question.Subject, orderRemedy, changeRemedy)
	}
	digest := computeDigest(question)
	if content := getContent(recorded); content == nil || content["digest"] == digest {
		return nil
	}
	heading := fmt.Sprintf("Question %d (%q) changed after it was asked", c.replayedCount, recorded["subject"])
	allowsChanges := question.AllowChanges && !question.Strict
	for index, other := range c.answers {
		if getContent(other)["digest"] == digest && !(allowsChanges && c.areTwins(c.replayedCount, index+1)) {
			c.questionError = Fail(fmt.Sprintf("%s: it now equals question %d, which would get the wrong answer. %s",
				heading, index+1, changeRemedy))
			return c.questionError
		}
	}
	change := describeChange(recorded, question)
	if question.Strict {
		c.questionError = Fail(fmt.Sprintf("%s: %s. %s", heading, change, changeRemedy))
		return c.questionError
	}
	if !question.AllowChanges && recorded["reported"] != true {
		recorded["reported"] = true
		Logger(sdkLogger).Warn(fmt.Sprintf("%s: %s. Its answer still applies. %s Set Strict to fail instead, or "+
			"AllowChanges if the change is harmless.", heading, change, changeRemedy))
	}
	return nil
}

func describeChange(recorded object, question Question) string {
	if recorded["subject"] != question.Subject {
		return "its subject differs"
	}
	options, _ := getContent(recorded)["options"].([]any)
	if !slices.EqualFunc(options, question.Options, func(before any, now string) bool { return before == now }) {
		return "its options differ"
	}
	return "its body differs"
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
