package amqp

import (
	"container/list"
	"net"
	"sync"
	"time"
)

// loginGrace is how long a connection may take to log in before a newer one can take its place.
const loginGrace = 2 * time.Second

// pendingLogins bounds the connections that have not logged in. The zero value is ready.
type pendingLogins struct {
	mu   sync.Mutex
	list list.List // guarded by mu; pendingLogin, the oldest first
}

type pendingLogin struct {
	socket net.Conn
	since  time.Time
}

func (p *pendingLogins) add(socket net.Conn) *list.Element {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.list.PushBack(pendingLogin{socket, time.Now()})
}

// remove may be called again for the same element.
func (p *pendingLogins) remove(e *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.list.Remove(e)
}

// makeRoom waits until another connection may be added. A burst of clients therefore waits in the kernel's backlog,
// and connections that never log in cannot keep others out.
func (p *pendingLogins) makeRoom() {
	for !p.tryRoom() {
		time.Sleep(5 * time.Millisecond)
	}
}

func (p *pendingLogins) tryRoom() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.list.Len() < PendingLoginsMax {
		return true
	}
	if time.Since(p.list.Front().Value.(pendingLogin).since) < loginGrace {
		return false
	}
	p.closeOldest()
	return true
}

func (p *pendingLogins) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.list.Len() > 0 {
		p.closeOldest()
	}
}

func (p *pendingLogins) closeOldest() {
	_ = p.list.Remove(p.list.Front()).(pendingLogin).socket.Close() // its goroutine may have closed it
}
