package mount

import (
	"slices"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
)

const mounts = `22 1 254:0 / / rw,relatime shared:1 - ext4 /dev/vda rw,discard
36 22 8:1 /vol /mnt/my\040disk rw,noatime master:1 - xfs /dev/sda1 rw,attr2,nobarrier
37 22 0:30 / /tmp rw - tmpfs tmpfs rw,size=1024k
38 22 251:0 / /fast rw - ext4 /dev/zram0 rw
39 22 0:31 / /layer rw - overlay overlay rw,lowerdir=/a,upperdir=/b,workdir=/c,fsync=volatile
40 22 0:32 / /kept rw - overlay overlay rw,lowerdir=/a,upperdir=/b\040c,workdir=/c
41 22 0:33 / /unnamed rw - tmpfs  rw
`

func parse(t *testing.T) map[int]*mountinfo.Info {
	list, err := mountinfo.GetMountsFromReader(strings.NewReader(mounts), nil)
	if err != nil {
		t.Fatal(err)
	}
	byID := make(map[int]*mountinfo.Info)
	for _, i := range list {
		byID[i.ID] = i
	}
	return byID
}

func TestParse(t *testing.T) {
	m := mountOf(parse(t)[36])
	if m.Root != "/vol" || m.Point != "/mnt/my disk" || m.Type != "xfs" || m.Source != "/dev/sda1" ||
		!slices.Equal(m.Options, []string{"rw", "noatime", "attr2", "nobarrier"}) {
		t.Errorf("%+v", m)
	}
	if m := mountOf(parse(t)[40]); m.Backing != "/b c" {
		t.Errorf("the overlay is %+v", m)
	}
}

func TestIsBelow(t *testing.T) {
	cases := map[string]bool{"/": true, "/mnt": true, "/mnt/my": false, "/mnt/my disk": false}
	for dir, want := range cases {
		if isBelow(parse(t)[36], dir) != want {
			t.Errorf("a mount below %s: want %v", dir, want)
		}
	}
}

func TestVolatile(t *testing.T) {
	for id, want := range map[int]string{
		22: "", 36: "nobarrier", 37: "tmpfs", 38: "zram0", 39: "volatile", 40: "", 41: "tmpfs",
	} {
		m := mountOf(parse(t)[id])
		if got := m.Volatile(); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q in it", m.Point, got, want)
		}
	}
}
