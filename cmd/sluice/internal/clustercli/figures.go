package clustercli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/admin/history"
	"sluice/node/adminapi"
)

type clusterFiguresCommand struct {
	Range string `enum:"hour,week" default:"hour" help:"The time to cover: hour or week."`
	adminclient.Flags
}

// figures is the part of a history.Report that the text shows. A step without a value is nil.
type figures struct {
	Series            map[string][]*float64 `json:"series"`
	RefusedByPolicy   map[string][]*float64 `json:"refused_by_policy"`
	UnitsBeyondLimits uint64                `json:"units_beyond_limits"`
	Nodes             []history.Node        `json:"nodes"`
}

// Run prints a summary of each series that the console plots. The JSON has every step.
func (c *clusterFiguresCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.GetFigures, url.Values{"range": {c.Range}}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, writeFigures)
}

func writeFigures(w io.Writer, answer json.RawMessage) error {
	var f figures
	if err := json.Unmarshal(answer, &f); err != nil {
		return fmt.Errorf("read the figures: %w", err)
	}
	fmt.Fprintln(w, "Counts are per second, summed over all nodes. Percentiles are those of the slowest node.")
	rows := slices.Concat([][]string{{"SERIES", "LATEST", "MEAN", "MAX"}}, summarize("", f.Series), summarize("refused by ", f.RefusedByPolicy))
	if err := shell.WriteRows(w, rows); err != nil {
		return err
	}
	fmt.Fprintf(w, "%d units were served beyond limits since the nodes started\n", f.UnitsBeyondLimits)
	for _, n := range f.Nodes {
		if !n.Answered {
			fmt.Fprintf(w, "! %s does not answer: its figures are missing\n", cmp.Or(n.Name, n.ID))
		}
	}
	return nil
}

// summarize returns a row for each series that has values.
func summarize(prefix string, series map[string][]*float64) (rows [][]string) {
	for _, name := range slices.Sorted(maps.Keys(series)) {
		var latest, sum, most, steps float64
		for _, v := range series[name] {
			if v != nil {
				latest, sum, most, steps = *v, sum+*v, max(most, *v), steps+1
			}
		}
		if steps > 0 {
			rows = append(rows, []string{prefix + name, figureText(latest), figureText(sum / steps), figureText(most)})
		}
	}
	return rows
}

func figureText(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}
