package session

import "testing"

func TestEachSettleEarnsTwoFreeDeliveries(t *testing.T) {
	var debt deliveryDebt
	for _, want := range []int{freeDeliveries, 2, 2} {
		free := 0
		for debt.takeFree() {
			free++
		}
		if free != want {
			t.Fatalf("%d deliveries are free, want %d", free, want)
		}
		debt.settled()
	}
}
