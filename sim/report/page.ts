/** Renders the report as a self-contained HTML page, without scripts, web fonts or other files. */

import { formatCount } from '../../src/format.ts'
import { formatOutline, formatTitle } from '../runs/briefing.ts'
import { listSharedAssumptions } from '../runs/comparison.ts'
import { isKnownCommit } from '../runs/git-commit.ts'
import { type MeasureRow, SPREAD_NOTE, tabulate } from '../runs/measure-table.ts'
import { isTimeOver, type Run } from '../runs/outcome.ts'
import { formatVariant, summarize } from '../runs/statistics.ts'
import { formatFigures, formatFindings, formatResult } from '../runs/terminal.ts'
import { buildPlots, comparisons, medianRuns } from './report-plots.ts'
import { escapeXml, NARROW, type Plot, renderSvg } from './svg-plot.ts'
import { sweepPlots } from './sweep-plots.ts'

const STYLE = `
:root { color-scheme: light; }
body { font: 15px/1.5 system-ui, sans-serif; color: #222; background: #f5f5f3; margin: 0 auto; max-width: 1340px; padding: 24px; }
h1 { font-size: 24px; margin: 0 0 4px; } h2 { font-size: 18px; margin: 32px 0 8px; }
p { max-width: 75ch; } .dim { color: #666; }
.plots { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(520px, 100%), 1fr)); gap: 16px; }
figure { margin: 0; overflow-x: auto; background: #fff; border: 1px solid #ddd; border-radius: 6px; padding: 8px; }
figure svg { display: block; width: 100%; height: auto; } figure svg + svg { display: none; }
figcaption { font-size: 13px; color: #666; padding: 4px 8px; }
code { white-space: nowrap; } .said code { display: block; white-space: pre-wrap; overflow-wrap: anywhere; }
.said { max-width: none; } summary { color: #666; cursor: pointer; } .wide { overflow-x: auto; }
@media (max-width: 600px) { body { padding: 12px 8px; } figure { padding: 4px; } ul { padding-left: 20px; }
  figure svg { display: none; } figure svg + svg { display: block; } }
table { border-collapse: collapse; background: #fff; font-variant-numeric: tabular-nums; }
th { overflow-wrap: anywhere; } td + td { white-space: pre; } th, td { border: 1px solid #ddd; padding: 3px 10px; text-align: right; } th:first-child, td:first-child { text-align: left; }
.bad { color: #a40000; font-weight: 600; } pre { background: #fff; border: 1px solid #ddd; padding: 8px; overflow: auto; max-height: 10em; font-size: 12px; }
`

/** A page has no scripts, so it has each plot in two widths, and shows one of them. */
const figure = (plot: Plot): string =>
  `<figure>${renderSvg(plot)}${renderSvg(plot, NARROW)}<figcaption>${escapeXml(plot.caption)}</figcaption></figure>`
export const gallery = (plots: readonly Plot[]): string => `<div class="plots">${plots.map(figure).join('\n')}</div>`

const cellsOf = (cells: readonly string[], tag = 'td'): string =>
  cells.map((one) => `<${tag}>${escapeXml(one)}</${tag}>`).join('')

/** Renders the table of the first section of measures, and the table of the other sections. Each variant has a column. */
function renderTables(runs: readonly Run[], chosen: readonly string[]): { summary: string; details: string } {
  const outcomes = runs.map(({ outcome }) => outcome)
  const summaries = summarize(outcomes)
  const variants = summaries.map((one) => formatVariant(one.variant))
  const head = (title: string): string => `<tr>${cellsOf([title, ...variants], 'th')}</tr>`
  const row = ({ measure, name, cells }: MeasureRow): string =>
    `<tr><td title="${escapeXml(measure)}">${escapeXml(name)}</td>${cellsOf(cells.map((one) => one?.replace(' (', '\n(') ?? 'not measured'))}</tr>`
  const table = (rows: readonly string[]): string => `<div class="wide"><table>${rows.join('\n')}</table></div>`
  const ends = summaries.map(({ result }) => result)
  const [first, ...others] = tabulate(summaries)
  first!.rows.push(...others.flatMap(({ rows }) => rows.filter(({ measure }) => chosen.includes(measure))))
  return {
    summary: table([head(''), `<tr>${cellsOf(['Result', ...ends])}</tr>`, ...first!.rows.map(row)]),
    details: table(others.flatMap(({ title, rows }) => [head(title), ...rows.map(row)]))
  }
}

const renderList = (lines: readonly string[]): string =>
  `<ul>${lines.map((line) => `<li>${escapeXml(line.trim())}</li>`).join('')}</ul>`

function renderWarnings(runs: readonly Run[]): string {
  const warnings = new Set(runs.flatMap(({ outcome }) => outcome.warnings ?? []))
  return warnings.size === 0 ? '' : `<h2 class="bad">Warnings</h2>${renderList([...warnings])}`
}

function troubles(runs: readonly Run[]): string {
  const bad = runs.filter(({ outcome }) => outcome.violations.length > 0 && !isTimeOver(outcome))
  if (bad.length === 0) return ''
  const lines = bad
    .slice(0, 20)
    .flatMap(({ outcome: { seed, variant, violations, stuck } }) => [
      ...violations
        .slice(0, 3)
        .map(
          (one) =>
            `${formatVariant(variant)} seed ${seed} at ${one.atMs.toFixed(0)} ms: ${one.rule}: ${one.peer}: ${one.text}`
        ),
      ...stuck.first.slice(0, 3).map(({ peer, why }) => `${formatVariant(variant)} seed ${seed}: ${peer} ${why}`)
    ])
  return `<h2 class="bad">${bad.length} of ${runs.length} runs violated a rule</h2><pre>${escapeXml(lines.join('\n'))}</pre>`
}

export interface Report {
  html: string
  /** Each plot as a standalone SVG, by file name. */
  plots: Record<string, string>
}

export function renderReport(
  runs: readonly Run[],
  description: string,
  command: string,
  chosen: readonly string[] = []
): Report {
  const { commit } = runs[0]!.outcome
  const outcomes = runs.map(({ outcome }) => outcome)
  const title = formatTitle(outcomes)
  const assumed = listSharedAssumptions(outcomes)
  const isOwn = (line: string): boolean => !assumed.some((one) => line.endsWith(one))
  const origin = isKnownCommit(commit) ? `; simulator at commit ${commit}` : ''
  const compared = comparisons(runs)
  const swept = sweepPlots(outcomes, chosen)
  // Schedules are best compared over time, and quantities along their axis.
  const isSweep = chosen.length > 0 || swept[0]?.x.isCategorical === false
  const overall = isSweep ? [...swept, ...compared] : [...compared, ...swept]
  const single = medianRuns(runs)
  const plots: Record<string, string> = Object.fromEntries(overall.map((plot) => [plot.name, renderSvg(plot)]))
  const titleOf = ({ outcome }: Run): string => (single.length > 1 ? formatVariant(outcome.variant) : 'The run')
  const drawn = single.map(buildPlots)
  const leading = [...overall, ...drawn.flat()].slice(0, 2)
  const section = (heading: string, all: readonly Plot[]): string => {
    const rest = all.filter((plot) => !leading.includes(plot))
    return rest.length === 0 ? '' : `<h2>${escapeXml(heading)}</h2>${gallery(rest)}`
  }
  const galleries = single.map((run, index) => {
    const prefix = single.length > 1 ? `${index + 1}-` : ''
    for (const plot of drawn[index]!) plots[`${prefix}${plot.name}`] = renderSvg(plot)
    return section(`${titleOf(run)} in charts`, drawn[index]!)
  })
  const findings = single.map((run) => {
    const { seed, peers, trace } = run.outcome
    const said = `Seed ${seed}, ${formatCount(peers, 'peer')}, trace ${trace}${runs.length > single.length ? '; this is the median run across all seeds' : ''}.`
    const figures = renderList([formatResult(run.outcome), ...formatFigures(run.outcome)])
    const brief = `<p>${formatOutline(run.outcome).map(escapeXml).join('<br>')}</p>`
    const told = `${renderList(formatFindings(run.outcome).filter(isOwn))}<details><summary>The figures of this run in detail</summary>${figures}</details>`
    return `<h2>${escapeXml(titleOf(run))}</h2><p class="dim">${escapeXml(said)}</p>${brief}${told}`
  })
  const { summary, details } = renderTables(runs, chosen)
  const spread = runs.length > single.length ? ` ${SPREAD_NOTE}` : ''
  const body = `<h1>${escapeXml(title)}</h1>
<p>${escapeXml(description)}</p>
<p class="dim said">${formatCount(runs.length, 'simulated run')}${origin} <code>${escapeXml(command)}</code></p>
${troubles(runs)}
${gallery(leading)}
${renderWarnings(runs)}
<h2>Summary</h2><p class="dim">Times count from the injection of the last upgrade. "never" means that too few peers got that far.${spread}</p>
${summary}
${assumed.length === 0 ? '' : `<h2>Assumptions</h2>${renderList(assumed)}`}
${section('Comparison', compared)}
${findings.join('\n')}
${section('Each measure', swept)}
${galleries.join('\n')}
<h2>Measurements</h2><p class="dim">A round is the mean time that a broadcast takes for one hop. Point at a name to see what <code>--require</code> calls it.</p>
${details}`
  return { html: framed(`${title} (simulated)`, body), plots }
}

/** Wraps HTML in a complete page. `body` is not escaped. */
export const framed = (title: string, body: string): string => `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'; img-src data:">
<link rel="icon" href="data:,">
<title>${escapeXml(title)}</title><style>${STYLE}</style></head><body>
${body}
</body></html>
`
