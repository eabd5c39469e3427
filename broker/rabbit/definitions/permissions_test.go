package definitions

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"weida/broker/control"
)

// clientOf converts a file with one permission and some further sections. It returns the spec of the client, if any.
func clientOf(t *testing.T, p permission, sections string, o Options) (control.ClientSpec, *Result) {
	t.Helper()
	r := convert(t, fmt.Sprintf(`{"permissions":[{"user":"u","vhost":%q,"configure":%q,"write":%q,"read":%q}],%s}`,
		p.host, p.configure, p.write, p.read, sections), o)
	if len(r.Clients) == 0 {
		return control.ClientSpec{}, r
	}
	return r.Clients[0].Spec, r
}

func queuesIn(host string, names ...string) string {
	var list []string
	for _, name := range names {
		list = append(list, fmt.Sprintf(`{"vhost":%q,"name":%q}`, host, name))
	}
	return `"queues":[` + strings.Join(list, ",") + "]"
}

func TestExpressions(t *testing.T) {
	for read, want := range map[string]string{
		``: "", `^$`: "", `*`: "", `.*`: "v/*", `^.*$`: "v/*", `.+`: "v/*", `^`: "v/*",
		`^jobs$`: "v/jobs", `^jobs`: "v/jobs*", `^jobs\..*`: "v/jobs.*", `^größe$`: "v/größe",
		`^(a|b|amq\.gen.*)$`: "v/a v/amq.gen* v/b", `^a$|jobs$`: "v/a v/jobs v/old-jobs",
		`jobs`: "v/jobs v/jobs.eu v/old-jobs", `^jobs.eu$`: "v/jobs.eu", `^jobs.+`: "v/jobs.eu", `(?i)^JOBS$`: "v/jobs",
		`^(?!jobs).*s$`: "v/old-jobs", `^((?!-|\.).)*$`: "v/jobs", `^(?!jobs)a|eu`: "", `^x\*$`: "",
	} {
		spec, _ := clientOf(t, permission{host: "v", read: read}, queuesIn("v", "jobs", "jobs.eu", "old-jobs"), Options{})
		if got := strings.Join(spec.Consume, " "); got != want {
			t.Errorf("%s: got %q, want %q", read, got, want)
		}
	}
}

// TestRandomExpressions checks that a client has exactly its user's rights on the file's names, and no more on others.
func TestRandomExpressions(t *testing.T) {
	parts := strings.Fields(`a b ^ ^ ^a $ . .* .+ | (a|b) (^a|b$) a* b? [ab] \* a+`)
	random := rand.New(rand.NewPCG(1, 2))
	expression := func() (text string) {
		for range 1 + random.IntN(4) {
			text += parts[random.IntN(len(parts))]
		}
		return text
	}
	names := []string{"a", "ab", "ba", "b", "c", "aa", "bb", "ac", "ca", "abc", "aab", "bab", "a*", "*"}
	const inFile = 3
	for range 3000 {
		p := permission{host: "v", configure: expression(), write: expression(), read: expression()}
		spec, _ := clientOf(t, p, queuesIn("v", names[:inFile]...), Options{})
		configure, write, read := regexp.MustCompile(p.configure), regexp.MustCompile(p.write), regexp.MustCompile(p.read)
		for i, name := range names {
			check := func(action string, list []string, allowed bool) {
				if got := control.Covers(list, "v/"+name); got && !allowed || i < inFile && got != allowed {
					t.Fatalf("%+v: %s is %q, which is wrong for %s", p, action, list, name)
				}
			}
			check("consume", spec.Consume, read.MatchString(name))
			check("admin", spec.Admin, configure.MatchString(name) && write.MatchString(name))
			check("publish", spec.Publish, write.MatchString("amq.default"))
		}
	}
}

func TestPrefixesStayInTheirVirtualHost(t *testing.T) {
	for _, c := range []struct {
		host, read, other string
		sole              bool
		want              string
	}{
		{"/", ".*", "/", false, "*@/"},
		{"/", ".*", "eu", false, "*@/"},
		{"/", ".*", "/", true, "*"},
		{"/", "^shop", "eu", false, "shop*@/"},
		{"/", "^shop", "shop-eu", false, "shop*@/"},
		{"/", "^eu/", "eu", false, ""},
		{"/", "^eu/jobs$", "eu", false, ""},
		{"a", ".*", "a/b", false, "a/shop1"},
		{"a/b", ".*", "a", false, "a/b/*"},
		{"a*", ".*", "a", false, ""},
	} {
		sections := fmt.Sprintf(`"vhosts":[{"name":%q}],%s`, c.other, queuesIn(c.host, "shop1"))
		spec, _ := clientOf(t, permission{host: c.host, read: c.read}, sections, Options{SoleHost: c.sole})
		if got := strings.Join(spec.Consume, " "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
	if _, err := Convert([]byte(`{"vhosts":[{"name":"/"},{"name":"a"}]}`), Options{SoleHost: true}); err == nil {
		t.Error("--sole-vhost was taken with two hosts")
	}
}

func TestTopicPermissionTakesItsExchangeAway(t *testing.T) {
	spec, r := clientOf(t, permission{host: "v", write: ".*", read: ".*"},
		`"exchanges":[{"vhost":"v","name":"a","type":"topic"},{"vhost":"v","name":"b"}],
		"topic_permissions":[{"user":"u","vhost":"v","exchange":"a","write":"^eu","read":".*"}]`, Options{})
	const want = "{[v/amq.direct v/amq.fanout v/amq.headers v/amq.match v/amq.topic v/b] [v/*] []}"
	if got := fmt.Sprint(spec.Exchanges); got != want {
		t.Errorf("got %s", got)
	}
	wantNotes(t, r, "no publish on the exchange a")
}

func TestLongListsAreCut(t *testing.T) {
	var names []string
	for i := range control.PermissionsMax + 4 {
		names = append(names, fmt.Sprint("q", i))
	}
	spec, r := clientOf(t, permission{host: "/", read: `\d$|^amq\.[a-z]+$`}, queuesIn("/", names...), Options{})
	if invalid := control.ValidateClient("u", spec); invalid != nil {
		t.Error(invalid)
	}
	wantNotes(t, r, "9 of its 265 permissions are left out") // with the five standard exchanges
}

// A subscriber cannot create a standard exchange with its first binding.
func TestUserWhoOnlyReads(t *testing.T) {
	_, r := clientOf(t, permission{host: "v", read: `^(jobs|amq\.topic)$`}, queuesIn("v", "jobs"), Options{})
	if len(r.Exchanges) != 1 || r.Exchanges[0].Name != "v/amq.topic" {
		t.Errorf("the exchanges are %+v", r.Exchanges)
	}
}

func TestDefaultHostKeepsItsNamesWithASlash(t *testing.T) {
	spec, r := clientOf(t, permission{host: "/", read: ".*"}, `"queues":[{"name":"jobs"},{"name":"a/b"}]`, Options{})
	wantNotes(t, r, "--sole-vhost allows that")
	if got := strings.Join(spec.Consume, " "); got != "*@/ a/b" {
		t.Errorf("got %q", got)
	}
}

func TestServerNamesLeaveOutTheReplyQueues(t *testing.T) {
	for expression, want := range map[string]string{
		`^amq\.`: "amq.gen-*@/", `^amq`: "amq.gen-*@/", `^amq\.gen.*`: "amq.gen*@/",
		`^amq\.re`: "", `^amq\.replies-A`: "",
	} {
		p := permission{host: "/", configure: expression, write: expression, read: expression}
		spec, _ := clientOf(t, p, queuesIn("/", "jobs"), Options{})
		if strings.Join(spec.Admin, " ") != want || strings.Join(spec.Consume, " ") != want {
			t.Errorf("%s: got %+v, want %q", expression, spec, want)
		}
	}
}

// Each test of a name allocates, so the allocations count the work.
func TestWorkGrowsWithTheFile(t *testing.T) {
	work := func(n int) float64 {
		var queues, permissions []string
		for i := range n {
			host := []string{"/", "shop", fmt.Sprint("own", i)}[i%3]
			own := fmt.Sprintf([]string{`^app%d\.`, `^app%d\.jobs$`, `app%d\.`, `^app%d\.[a-z]+$`}[i%4], i)
			queues = append(queues, fmt.Sprintf(`{"vhost":%q,"name":"app%d.jobs"}`, host, i))
			permissions = append(permissions, fmt.Sprintf(`{"user":"u%d","vhost":%q,"configure":%q,"write":".*","read":%q}`,
				i, host, own, []string{own, "^$"}[i%2]))
		}
		text := `{"queues":[` + strings.Join(queues, ",") + `],"permissions":[` + strings.Join(permissions, ",") + "]}"
		return testing.AllocsPerRun(1, func() { convert(t, text, Options{}) })
	}
	if small, large := work(100), work(1000); large > 11*small {
		t.Errorf("100 users and queues take %.0f allocations, and 1,000 take %.0f", small, large)
	}
}
