/** Generates docs/signals.md from the program's tables of metrics, alerts, alarms and errors. */
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { parse } from 'yaml'
import { FIGURES, type Figure } from '../../../node/http/metrics.ts'
import { refusedProblem } from '../../../node/http1/problem.ts'
import { CALL_ERRORS, CallError, type CallErrorName, REFUSALS, Refusal } from '../../../src/errors.ts'
import { ALARMS } from '../../../src/overlay/protocol/alarms.ts'
import { code, table } from './markdown.ts'

const INTRODUCTION = `# Signals

<!-- Written by "node scripts/reference.ts" from the tables of the program; change it there. -->

What a peer reports to monitoring, operators and programs, with what to do. Names, labels and fields are stable; later releases may add some. [Monitoring](operating.md#monitoring) shows how to scrape a peer and load the alerts.
`

interface Rule {
  alert: string
  for?: string
  labels: { severity: string }
  annotations: { summary: string; description: string }
}

const RULES = resolve(import.meta.dirname, '../../deploy/alerts.yaml')

/** Replaces a template such as '{{ $labels.version }}' with a placeholder such as 'VERSION'. */
const named = (text: string): string =>
  text.replaceAll(/\{\{ \$(?:labels\.)?(\w+)[^}]*\}\}/g, (_, name: string) => name.toUpperCase())

const alertRow = ({ alert, for: after = 'at once', labels, annotations }: Rule): string[] => [
  code(alert),
  labels.severity,
  after,
  `${named(annotations.summary)}. ${named(annotations.description)}`
]

const metricRow = ({ name, labels, help, isHistogram }: Figure): string[] => [
  code(name),
  isHistogram ? 'histogram' : name.endsWith('_total') ? 'counter' : 'gauge',
  labels.map(code).join(', '),
  `${help}.`
]

/** Returns the HTTP status code of an error. */
const statusOf = (error: CallError | Refusal): string => String(refusedProblem(error)!.status)

export function signalsPage(): string {
  const callErrors = Object.entries(CALL_ERRORS).map(([name, { meaning, retry, fix }]) => [
    code(name),
    statusOf(new CallError(name as CallErrorName, '')),
    meaning,
    retry,
    fix
  ])
  const refusals = Object.entries(REFUSALS).map(([name, { meaning, retry, fix }]) => [code(name), meaning, retry, fix])
  const alarms = Object.entries(ALARMS).map(([name, { meaning, fix }]) => [code(name), meaning, fix])
  const [usage, oversize] = [new Refusal('Usage', ''), new Refusal('Oversize', '')].map(statusOf)
  const { groups } = parse(readFileSync(RULES, 'utf8')) as { groups: { rules: Rule[] }[] }
  return [
    INTRODUCTION,
    '## Metrics\n',
    'A peer serves them at `/metrics` of its `--http` address, with metrics of its process (`process_*`, `nodejs_*`) and, with `--libp2p-metrics`, of its network (`libp2p_*`). Counters start at 0 when the peer starts.\n',
    table(['metric', 'type', 'labels', 'meaning'], FIGURES.map(metricRow)),
    '## Alerts\n',
    'The rules of [alerts.yaml](../scripts/deploy/alerts.yaml).\n',
    table(
      ['alert', 'severity', 'after', 'meaning, and what to do'],
      groups.flatMap(({ rules }) => rules.map(alertRow))
    ),
    '## Alarms\n',
    'Events that an operator should know of. They appear in the log, in `upstart status` and on the web page, and `upstart_alarms` counts them. An alarm about a refused input has the name of the [refusal](#refusals).\n',
    table(['alarm', 'meaning', 'what to do'], alarms),
    '## Errors of calls\n',
    'A failed call throws a `CallError` with one of these names; over HTTP the name is the `title` of the answer. The label `outcome` of `upstart_calls_total` has them, too. `executed`, a field of the error, of the answer over HTTP and of `upstart call --json`, is `no` if the call was certainly not executed, so that it may be repeated, else `maybe`. A retry with the same call id is safe if the object recognises ids.\n',
    table(['name', 'HTTP', 'meaning', 'retry?', 'what to do'], callErrors),
    '## Refusals\n',
    `Why a program refused an input from a command line, a file, a disk or the network: the \`name\` of a \`Refusal\`, and the first word after \`upstart:\`. The HTTP status is 422 for an injected file, ${oversize} for \`Oversize\`, else ${usage}.\n`,
    table(['name', 'meaning', 'retry?', 'what to do'], refusals).trimEnd(),
    ''
  ].join('\n')
}
