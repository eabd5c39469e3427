package control

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/control/feature"
	"weida/broker/wire/routing"
)

// PolicyKeys are the keys of a policy with their values, or the arguments of a declare.
type PolicyKeys map[string]json.RawMessage

// The keys that have an effect. With argumentPrefix, all but the last are arguments of a queue.
const (
	keyTTL             = "message-ttl"
	keyConsumerTimeout = "consumer-timeout"
	keyExpires         = "expires"
	keyMaxLength       = "max-length"
	keyMaxLengthBytes  = "max-length-bytes"
	keyMaxAge          = "max-age"
	keyDeliveryLimit   = "delivery-limit"
	keyOverflow        = "overflow"
	keyExchange        = "dead-letter-exchange"
	keyRoutingKey      = "dead-letter-routing-key"
	keyStrategy        = "dead-letter-strategy"
	keyRetryType       = "delayed-retry-type"
	keyRetryMin        = "delayed-retry-min"
	keyRetryMax        = "delayed-retry-max"
	keyAlternate       = "alternate-exchange"

	argumentPrefix = "x-"
)

// The values of keyOverflow, keyStrategy and keyRetryType.
const (
	dropHead         = "drop-head"
	rejectPublish    = "reject-publish"
	rejectPublishDLX = "reject-publish-dlx"
	atLeastOnce      = "at-least-once"
	atMostOnce       = "at-most-once"
	retryAll         = "all"
	retryFailed      = "failed"
	retryReturned    = "returned"
	retryDisabled    = "disabled"
)

// keyRule says which values a key may have: one of some texts, a whole number in a range, or else any text.
type keyRule struct {
	texts       []string
	least, most uint64
	notOperator bool
}

var keyRules = map[string]keyRule{
	keyTTL:             {most: feature.LongTimeMaxMS},
	keyConsumerTimeout: {least: 1, most: feature.LongTimeMaxMS},
	keyExpires:         {least: 1, most: feature.LongTimeMaxMS},
	keyMaxLength:       {most: math.MaxInt64 - MessageOverhead},
	keyMaxLengthBytes:  {most: math.MaxInt64 - MessageOverhead},
	keyDeliveryLimit:   {most: AttemptsMax - 1},
	keyOverflow:        {texts: []string{dropHead, rejectPublish, rejectPublishDLX}},
	keyRetryType:       {texts: []string{retryAll, retryFailed, retryReturned, retryDisabled}},
	keyRetryMin:        {least: 1, most: feature.LongTimeMaxMS},
	keyRetryMax:        {least: 1, most: feature.LongTimeMaxMS},
	keyStrategy:        {texts: []string{atLeastOnce, atMostOnce}, notOperator: true},
	keyMaxAge:          {notOperator: true},
	keyExchange:        {notOperator: true},
	keyRoutingKey:      {notOperator: true},
	keyAlternate:       {notOperator: true},
}

// EffectiveKeys lists the keys of a policy that have an effect.
var EffectiveKeys = slices.Sorted(maps.Keys(keyRules))

// keysWithoutEffect say how RabbitMQ stores, places or mirrors a queue. weida decides that itself.
var keysWithoutEffect = slices.Concat([]string{
	"ha-sync-batch-size", "queue-version", "queue-leader-locator", "max-in-memory-length", "max-in-memory-bytes",
	"initial-cluster-size", "target-group-size", "stream-max-segment-size-bytes", "stream-filter-size-bytes",
}, mirroringKeys, PlacementKeys)

// PlacementKeys need feature.PlacementKeys. A node without it would ignore their whole policy.
var PlacementKeys = []string{"member-placement-tag", "consumer-disconnected-timeout"}

// check returns an error for the first key that a policy cannot have.
func (k PolicyKeys) check(operator bool) error {
	for _, key := range slices.Sorted(maps.Keys(k)) {
		if err := k.CheckKey(key, operator); err != nil {
			return err
		}
	}
	switch typ := k.Text(keyRetryType); {
	case k.has(keyRetryMin) && k.number(keyRetryMax) < k.number(keyRetryMin):
		return fmt.Errorf("%s must be a number from 1 to %s", keyRetryMin, keyRetryMax)
	case typ != "" && typ != retryDisabled && !k.has(keyRetryMin):
		return fmt.Errorf("%s needs %s", keyRetryType, keyRetryMin)
	}
	return nil
}

// CheckKey returns an error unless a policy, or an operator policy, can have one of the keys with its value.
func (k PolicyKeys) CheckKey(key string, operator bool) error {
	rule, known := keyRules[key]
	n, text := k.number(key), k.Text(key)
	_, isAge := ParseAge(text)
	switch {
	case slices.Contains(keysWithoutEffect, key):
	case !known:
		return fmt.Errorf("the key %.200q is not supported; these are: %s", key, strings.Join(EffectiveKeys, ", "))
	case operator && rule.notOperator:
		return fmt.Errorf("an operator policy cannot have the key %s", key)
	case key == keyDeliveryLimit && parseJSON[int64](string(k[key])) < 0: // no limit
	case rule.most != 0 && (n < rule.least || n > rule.most):
		return fmt.Errorf("%s must be a whole number from %d to %d, without quotes", key, rule.least, rule.most)
	case rule.most != 0:
	case rule.texts != nil && !slices.Contains(rule.texts, text):
		return fmt.Errorf("%s must be one of %s", key, strings.Join(rule.texts, ", "))
	case key == keyMaxAge && !isAge:
		return fmt.Errorf("%s must be %s", key, AgeForm)
	case !strings.HasPrefix(string(k[key]), `"`):
		return fmt.Errorf("%s must be a string", key)
	case flaw(text, 0, routing.KeyMax) != "":
		return fmt.Errorf("%s %s", key, flaw(text, 0, routing.KeyMax))
	}
	return nil
}

func (k PolicyKeys) has(key string) bool { return k[key] != nil && string(k[key]) != "null" }

// unlimited is the number of a key that sets no limit.
const unlimited = math.MaxUint64

// number returns the value of a key if that is a whole number of 0 or more, and else unlimited.
func (k PolicyKeys) number(key string) uint64 {
	n, err := strconv.ParseUint(string(k[key]), 10, 64)
	if err != nil {
		return unlimited
	}
	return n
}

// Text returns the value of a key if that is a string, and else "".
func (k PolicyKeys) Text(key string) string { return parseJSON[string](string(k[key])) }

func (k PolicyKeys) setText(key, text string) { k[key], _ = json.Marshal(text) } // every string can be encoded

func (k PolicyKeys) setNumber(key string, n uint64) { k[key] = strconv.AppendUint(nil, n, 10) }

// ofArguments returns the arguments that have a value, under the keys of a policy.
func (k PolicyKeys) ofArguments() PolicyKeys {
	keys := make(PolicyKeys)
	for name, value := range k {
		if key, found := strings.CutPrefix(name, argumentPrefix); found && k.has(name) {
			keys[key] = value
		}
	}
	return keys
}

// AgeForm describes what ParseAge reads.
const AgeForm = "an age such as 7D, with the unit Y, M, D, h, m or s"

const day = 24 * time.Hour

var ageUnits = map[string]time.Duration{
	"Y": 365 * day, "M": 30 * day, "D": day, "h": time.Hour, "m": time.Minute, "s": time.Second,
}

// ParseAge reads a positive number with one unit. An age that no time.Duration can hold becomes about the longest one.
func ParseAge(text string) (_ time.Duration, valid bool) {
	last := max(len(text)-1, 0)
	unit := ageUnits[text[last:]]
	n, err := strconv.ParseUint(text[:last], 10, 64)
	if err != nil || n == 0 || unit == 0 {
		return 0, false
	}
	return time.Duration(min(n, uint64(math.MaxInt64/unit))) * unit, true
}

// FormatAge undoes ParseAge, with days as the largest unit. It rounds up to a second.
func FormatAge(age time.Duration) string {
	for _, unit := range []string{"D", "h", "m"} {
		if age%ageUnits[unit] == 0 {
			return strconv.FormatInt(int64(age/ageUnits[unit]), 10) + unit
		}
	}
	return strconv.FormatInt(int64((age+time.Second-1)/time.Second), 10) + "s"
}
