package frame

// ChannelOpen is channel.open.
type ChannelOpen struct{}

func (*ChannelOpen) ID() MethodID { return classChannel<<16 | 10 }

func (*ChannelOpen) fields(c *codec) {
	c.shortString(new(string)) // reserved
}

// ChannelOpenOk is channel.open-ok.
type ChannelOpenOk struct{}

func (*ChannelOpenOk) ID() MethodID { return classChannel<<16 | 11 }

func (*ChannelOpenOk) fields(c *codec) {
	c.longString(new(string)) // reserved
}

// ChannelFlow is channel.flow.
type ChannelFlow struct {
	Active bool
}

func (*ChannelFlow) ID() MethodID { return classChannel<<16 | 20 }

func (m *ChannelFlow) fields(c *codec) {
	c.bits(&m.Active)
}

// ChannelFlowOk is channel.flow-ok.
type ChannelFlowOk struct {
	Active bool
}

func (*ChannelFlowOk) ID() MethodID { return classChannel<<16 | 21 }

func (m *ChannelFlowOk) fields(c *codec) {
	c.bits(&m.Active)
}

// ChannelClose is channel.close.
type ChannelClose struct {
	ReplyCode Code
	ReplyText string
	Cause     MethodID
}

func (*ChannelClose) ID() MethodID { return classChannel<<16 | 40 }

func (m *ChannelClose) fields(c *codec) {
	c.code(&m.ReplyCode)
	c.shortString(&m.ReplyText)
	c.method(&m.Cause)
}

// ChannelCloseOk is channel.close-ok.
type ChannelCloseOk struct{}

func (*ChannelCloseOk) ID() MethodID  { return classChannel<<16 | 41 }
func (*ChannelCloseOk) fields(*codec) {}

// AccessRequest is access.request.
type AccessRequest struct {
	Realm string
}

func (*AccessRequest) ID() MethodID { return classAccess<<16 | 10 }

func (m *AccessRequest) fields(c *codec) {
	c.shortString(&m.Realm)
	c.octet(new(uint8)) // reserved
}

// AccessRequestOk is access.request-ok.
type AccessRequestOk struct {
	Ticket uint16
}

func (*AccessRequestOk) ID() MethodID { return classAccess<<16 | 11 }

func (m *AccessRequestOk) fields(c *codec) {
	c.short(&m.Ticket)
}

// ConfirmSelect is confirm.select.
type ConfirmSelect struct {
	NoWait bool
}

func (*ConfirmSelect) ID() MethodID { return classConfirm<<16 | 10 }

func (m *ConfirmSelect) fields(c *codec) {
	c.bits(&m.NoWait)
}

// ConfirmSelectOk is confirm.select-ok.
type ConfirmSelectOk struct{}

func (*ConfirmSelectOk) ID() MethodID  { return classConfirm<<16 | 11 }
func (*ConfirmSelectOk) fields(*codec) {}

// TxSelect is tx.select.
type TxSelect struct{}

func (*TxSelect) ID() MethodID  { return classTx<<16 | 10 }
func (*TxSelect) fields(*codec) {}

// TxSelectOk is tx.select-ok.
type TxSelectOk struct{}

func (*TxSelectOk) ID() MethodID  { return classTx<<16 | 11 }
func (*TxSelectOk) fields(*codec) {}

// TxCommit is tx.commit.
type TxCommit struct{}

func (*TxCommit) ID() MethodID  { return classTx<<16 | 20 }
func (*TxCommit) fields(*codec) {}

// TxCommitOk is tx.commit-ok.
type TxCommitOk struct{}

func (*TxCommitOk) ID() MethodID  { return classTx<<16 | 21 }
func (*TxCommitOk) fields(*codec) {}

// TxRollback is tx.rollback.
type TxRollback struct{}

func (*TxRollback) ID() MethodID  { return classTx<<16 | 30 }
func (*TxRollback) fields(*codec) {}

// TxRollbackOk is tx.rollback-ok.
type TxRollbackOk struct{}

func (*TxRollbackOk) ID() MethodID  { return classTx<<16 | 31 }
func (*TxRollbackOk) fields(*codec) {}
