package frame

import (
	"fmt"
	"strconv"
)

// Code is a reply code.
type Code uint16

// The reply codes.
const (
	ReplySuccess       Code = 200
	ContentTooLarge    Code = 311
	NoRoute            Code = 312
	NoConsumers        Code = 313
	ConnectionForced   Code = 320
	InvalidPath        Code = 402
	AccessRefused      Code = 403
	NotFound           Code = 404
	ResourceLocked     Code = 405
	PreconditionFailed Code = 406
	FrameError         Code = 501
	SyntaxError        Code = 502
	CommandInvalid     Code = 503
	ChannelErrorCode   Code = 504
	UnexpectedFrame    Code = 505
	ResourceError      Code = 506
	NotAllowed         Code = 530
	NotImplemented     Code = 540
	InternalError      Code = 541
)

var codeNames = map[Code]string{
	ReplySuccess: "REPLY_SUCCESS", ContentTooLarge: "CONTENT_TOO_LARGE", NoRoute: "NO_ROUTE",
	NoConsumers: "NO_CONSUMERS", ConnectionForced: "CONNECTION_FORCED", InvalidPath: "INVALID_PATH",
	AccessRefused: "ACCESS_REFUSED", NotFound: "NOT_FOUND", ResourceLocked: "RESOURCE_LOCKED",
	PreconditionFailed: "PRECONDITION_FAILED", FrameError: "FRAME_ERROR", SyntaxError: "SYNTAX_ERROR",
	CommandInvalid: "COMMAND_INVALID", ChannelErrorCode: "CHANNEL_ERROR", UnexpectedFrame: "UNEXPECTED_FRAME",
	ResourceError: "RESOURCE_ERROR", NotAllowed: "NOT_ALLOWED", NotImplemented: "NOT_IMPLEMENTED",
	InternalError: "INTERNAL_ERROR",
}

// String returns the code's name, such as NOT_FOUND.
func (c Code) String() string {
	if name, ok := codeNames[c]; ok {
		return name
	}
	return strconv.Itoa(int(c))
}

// Error is an exception of the protocol. It closes a channel or the connection.
type Error struct {
	Code       Code
	Reason     string
	Connection bool     // whether it closes the connection
	Method     MethodID // the method that caused it, or 0
	Audited    bool     // whether the audit log has it already
	Blame      Blame
}

// Blame says who has caused an exception.
type Blame uint8

// The values of Blame.
const (
	BlameByCode Blame = iota // the code and the method tell
	BlameClient
	BlameServer
)

// Blaming sets who has caused the exception, and returns it.
func (e *Error) Blaming(b Blame) *Error {
	e.Blame = b
	return e
}

// BlamesClient reports whether the client's own conduct has caused the exception.
func (e *Error) BlamesClient() bool {
	switch {
	case e.Blame != BlameByCode:
		return e.Blame == BlameClient
	case e.Code == ConnectionForced, e.Code == ResourceError, e.Code == InternalError:
		return false
	case e.Code == AccessRefused, e.Code == NotFound: // without a method, a consumer has lost its permission or queue
		return e.Method != 0
	}
	return true
}

// ChannelError returns an exception that closes the channel.
func ChannelError(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Reason: fmt.Sprintf(format, args...)}
}

// ConnectionError returns an exception that closes the connection.
func ConnectionError(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Reason: fmt.Sprintf(format, args...), Connection: true}
}

// Error returns the reply text. It begins with the code's name, as clients expect.
func (e *Error) Error() string { return e.Code.String() + " - " + e.Reason }
