package airflowhandoff

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync"

	"github.com/tinylib/msgp/msgp"

	"airflowhandoff/internal/codec"
)

// ErrConnectionLost means that the supervisor closed the connection or violated the protocol.
// All later requests fail too.
var ErrConnectionLost = errors.New("lost the connection to the supervisor")

// RequestError is an error response from the supervisor.
type RequestError struct {
	Request string // the type of the request
	Code    string // such as VARIABLE_NOT_FOUND or API_SERVER_ERROR
	Detail  any
}

func (r *RequestError) Error() string {
	text := fmt.Sprintf("%s failed: %s", r.Request, r.Code)
	if detail, err := json.Marshal(r.Detail); err == nil && r.Detail != nil {
		return text + " " + string(detail)
	}
	return text
}

// IsNotFound reports whether an error means that the requested object does not exist.
func IsNotFound(err error) bool {
	refused, isRefused := errors.AsType[*RequestError](err)
	return isRefused && strings.HasSuffix(refused.Code, "_NOT_FOUND")
}

// fields is the body of a message. Its values stay encoded until the caller provides their type.
type fields map[string]codec.Raw

func (f fields) decode() (body object, err error) {
	if f == nil {
		return nil, nil
	}
	body = make(object, len(f))
	for name, raw := range f {
		if body[name], err = raw.Any(); err != nil {
			return nil, err
		}
	}
	return body, nil
}

func (f fields) text(name string) string {
	text, _, _ := msgp.ReadStringBytes(f[name])
	return text
}

// client sends one request at a time, from any goroutine.
type client struct {
	mutex    sync.Mutex
	exchange func(object) (fields, error)
}

// request adds the type to body, sends it and returns the body of the reply.
func (c *client) request(kind string, body object) (fields, error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	body["type"] = kind
	return c.exchange(body)
}

// channel is the connection to the supervisor.
type channel struct {
	conn   net.Conn
	reader *bufio.Reader
	lastID int64
	broken error
}

func newChannel(conn net.Conn) *channel {
	return &channel{conn: conn, reader: bufio.NewReaderSize(conn, 1<<16)}
}

type frame struct {
	id      int64
	body    fields
	failure codec.Raw
}

func (c *channel) fail(err error) error {
	c.broken = fmt.Errorf("%w: %v", ErrConnectionLost, err)
	return c.broken
}

func (c *channel) read() (frame, error) {
	var length [4]byte
	if _, err := io.ReadFull(c.reader, length[:]); err != nil {
		return frame{}, c.fail(err)
	}
	data := make([]byte, binary.BigEndian.Uint32(length[:]))
	if _, err := io.ReadFull(c.reader, data); err != nil {
		return frame{}, c.fail(err)
	}
	parsed, err := parseFrame(data)
	if err != nil {
		return frame{}, c.fail(err)
	}
	return parsed, nil
}

func parseFrame(data []byte) (parsed frame, err error) {
	size, data, err := msgp.ReadArrayHeaderBytes(data)
	if err != nil || size < 2 {
		return parsed, errors.New("invalid frame: expected [id, body, error]")
	}
	if parsed.id, data, err = msgp.ReadInt64Bytes(data); err == nil {
		parsed.body, data, err = codec.Split(data)
	}
	parsed.failure = data
	for ; size > 2 && err == nil; size-- {
		data, err = msgp.Skip(data)
	}
	if err == nil && len(data) > 0 {
		err = fmt.Errorf("invalid frame: %d trailing bytes", len(data))
	}
	return parsed, err
}

func (c *channel) exchange(request object) (fields, error) {
	if c.broken != nil {
		return nil, c.broken
	}
	c.lastID++
	kind := request["type"].(string)
	head := msgp.AppendArrayHeader(make([]byte, 4, 256), 2)
	payload, err := codec.Append(msgp.AppendUint64(head, uint64(c.lastID)), request)
	if err != nil {
		return nil, err
	}
	if int64(len(payload)-4) > math.MaxUint32 {
		return nil, fmt.Errorf("%s exceeds the maximum frame size of 4 GiB", kind)
	}
	binary.BigEndian.PutUint32(payload, uint32(len(payload)-4))
	if _, err := c.conn.Write(payload); err != nil {
		return nil, c.fail(err)
	}
	for {
		reply, err := c.read()
		if err != nil {
			return nil, err
		}
		if reply.id == c.lastID { // duplicate and unsolicited replies are ignored
			return reply.checkReply(kind)
		}
	}
}

func (f frame) checkReply(kind string) (fields, error) {
	body := f.body
	if !f.failure.IsNil() {
		body, _, _ = codec.Split(f.failure)
	} else if body.text("type") != "ErrorResponse" {
		return body, nil
	}
	detail, _ := body["detail"].Any()
	return nil, &RequestError{Request: kind, Code: body.text("error"), Detail: detail}
}
