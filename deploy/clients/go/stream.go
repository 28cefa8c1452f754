package lastmile

import (
	"context"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/status"

	pb "lastmile.example/lastmile/lastmilev1"
)

const (
	// The broker's default max_stream_in_flight. It would stop reading at that limit, so further calls are unary.
	maxStreamInFlight = 256
	// A larger request would delay those behind it.
	maxStreamedBytes = 16 << 10
)

// signStreams sends the concurrent signatures of one connection over a SignStream, and replaces the stream when its
// credential is renewed.
type signStreams struct {
	// isPaused is true from the failure of a stream until a unary signature succeeds. A stream's status says nothing
	// about its requests, so only a unary call gets an exact error while, for example, the workload is frozen.
	isPaused atomic.Bool

	// mu also guards the fields of every signStream and streamedCall.
	mu      sync.Mutex
	current *signStream
	lastID  uint64
}

type signStream struct {
	credential string
	// unanswered includes queued and abandoned calls, so a send to queue never blocks.
	unanswered map[string]*streamedCall
	queue      chan *streamedCall
}

type streamedCall struct {
	ctx     context.Context
	message *pb.SignStreamRequest
	// performed becomes unknown when the call is sent.
	performed Performed
	// done is closed once response or err is set.
	done     chan struct{}
	response *pb.SignResponse
	err      *Error
}

// sign makes one attempt, over the stream if it is concurrent and the stream can take it.
func (s *signStreams) sign(ctx context.Context, r route, request *pb.SignRequest, isConcurrent bool) (*pb.SignResponse, *Error) {
	if isConcurrent {
		if call := s.enqueue(ctx, r, request); call != nil {
			return s.wait(call)
		}
	}
	response, err := unary(pb.KeyUseClient.Sign)(ctx, r, request)
	if err == nil {
		s.isPaused.Store(false)
	}
	return response, err
}

// enqueue returns nil if streaming is paused or the stream is full.
func (s *signStreams) enqueue(ctx context.Context, r route, request *pb.SignRequest) *streamedCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isPaused.Load() {
		return nil
	}
	if s.current != nil && s.current.credential != r.credential {
		s.retire(s.current)
	}
	if s.current == nil {
		s.current = &signStream{r.credential, map[string]*streamedCall{}, make(chan *streamedCall, maxStreamInFlight)}
		go s.run(s.current, r)
	}
	if len(s.current.unanswered) >= maxStreamInFlight {
		return nil
	}
	s.lastID++
	message := &pb.SignStreamRequest{RequestId: strconv.FormatUint(s.lastID, 36), Sign: request}
	call := &streamedCall{ctx: ctx, message: message, performed: PerformedNo, done: make(chan struct{})}
	s.current.unanswered[message.RequestId] = call
	s.current.queue <- call
	return call
}

func (s *signStreams) wait(call *streamedCall) (*pb.SignResponse, *Error) {
	select {
	case <-call.done:
		return call.response, call.err
	case <-call.ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		return nil, interrupted(call.ctx, call.performed)
	}
}

// retire keeps new calls off stream, which ends once the broker has answered the others. The caller holds mu.
func (s *signStreams) retire(stream *signStream) {
	if stream == s.current {
		s.current = nil
		close(stream.queue)
	}
}

// run opens stream and reads it until it ends. It outlives the call that started it.
func (s *signStreams) run(stream *signStream, r route) {
	ctx, cancel := context.WithCancel(r.withCredential(context.Background()))
	defer cancel()
	pipe, err := pb.NewKeyUseClient(r.channel).SignStream(ctx)
	if err == nil {
		go s.write(stream, pipe)
	}
	for err == nil {
		var response *pb.SignStreamResponse
		if response, err = pipe.Recv(); err == nil {
			s.answer(stream, response)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if stream == s.current {
		s.isPaused.Store(true)
	}
	s.retire(stream)
	for _, call := range stream.unanswered {
		call.err = connectionLost(status.Convert(err).Message(), call.performed)
		close(call.done)
	}
	clear(stream.unanswered)
}

// write has its own goroutine, because flow control can block Send beyond a call's deadline.
func (s *signStreams) write(stream *signStream, pipe pb.KeyUse_SignStreamClient) {
	for call := range stream.queue {
		if !s.markSent(stream, call) {
			continue
		}
		deadline, _ := call.ctx.Deadline()
		call.message.TimeoutMs = uint32(min(max(time.Until(deadline).Milliseconds(), 1), math.MaxInt32))
		call.message.Traceparent = streamedTraceparent(call.ctx)
		// Recv reports the failure.
		if pipe.Send(call.message) != nil {
			return
		}
	}
	pipe.CloseSend()
}

// markSent returns false if the call has ended while it was queued, so that it must not be sent.
func (s *signStreams) markSent(stream *signStream, call *streamedCall) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if call.ctx.Err() != nil || call.err != nil {
		delete(stream.unanswered, call.message.RequestId)
		return false
	}
	call.performed = PerformedUnknown
	return true
}

func (s *signStreams) answer(stream *signStream, response *pb.SignStreamResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	call, ok := stream.unanswered[response.RequestId]
	if !ok {
		return
	}
	delete(stream.unanswered, response.RequestId)
	if call.response = response.GetSigned(); call.response == nil {
		call.err = fromStatus(call.ctx, status.FromProto(response.GetError()), PerformedUnknown)
	}
	close(call.done)
}
