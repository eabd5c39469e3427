package session

// freeDeliveries is how many deliveries a stream gets without charge before it has settled any.
const freeDeliveries = 8

// deliveryDebt decides which deliveries of a stream are free of charge. Each settle earns two free deliveries, so a
// consumer that settles soon pays nothing, whatever its credit. The zero value is that of a new stream.
type deliveryDebt int

// takeFree uses up a free delivery, and reports whether there was one.
func (d *deliveryDebt) takeFree() bool {
	if *d >= freeDeliveries {
		return false
	}
	*d++
	return true
}

func (d *deliveryDebt) settled() { *d -= 2 }
