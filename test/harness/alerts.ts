/** Uses Prometheus's `promtool` to find which of the package's alert rules would fire on the metrics of real peers. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { stringify } from 'yaml'
import { removeDirectory } from './removal.ts'

export const RULES = resolve(import.meta.dirname, '../../scripts/deploy/alerts.yaml')

/** Debian has it in the package `prometheus`. */
export const hasPromtool = (): boolean => spawnSync('promtool', ['--version']).status === 0

/** @throws AssertionError with the tool's output */
export function promtool(...args: string[]): void {
  const { status, stdout, stderr } = spawnSync('promtool', args, { encoding: 'utf8' })
  assert.equal(status, 0, `${stdout}${stderr}`)
}

const SAMPLE = /^(\w+)(?:\{(.*)\})? (\S+)$/gm
/** This is longer than the `for` period of any rule. */
const MINUTES = 13 * 60

export interface Scrape {
  /** The /metrics response of each instance, which stays constant for half a day, or null if the instance does not respond. */
  metrics: Readonly<Record<string, string | null>>
  /** The instances that respond only during the first hour. @default none */
  switchedOff?: readonly string[]
  /** The names of exactly those alerts that must fire. */
  firing: readonly string[]
  /** Names of alerts that may fire too. @default none */
  undecided?: readonly string[] | undefined
}

export function assertFiring(...scrapes: Scrape[]): void {
  const tests = scrapes.map(({ metrics, firing, undecided = [], switchedOff = [] }) => ({
    interval: '1m',
    input_series: Object.entries(metrics).flatMap(([instance, text]) =>
      seriesOf(instance, text, switchedOff.includes(instance))
    ),
    promql_expr_test: [
      {
        expr: `group by (alertname) (ALERTS{alertstate="firing", alertname!~"${undecided.join('|')}"})`,
        eval_time: `${MINUTES}m`,
        exp_samples: firing.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 }))
      }
    ]
  }))
  const directory = mkdtempSync(join(tmpdir(), 'upstart-alerts-'))
  try {
    const file = join(directory, 'test.yaml')
    writeFileSync(file, stringify({ rule_files: [RULES], evaluation_interval: '10m', tests }))
    promtool('test', 'rules', file)
  } finally {
    removeDirectory(directory)
  }
}

function seriesOf(instance: string, text: string | null, isSwitchedOff: boolean): { series: string; values: string }[] {
  const own = `job="upstart-peer",instance="${instance}"`
  const constant = (value: string): string => `${value}+0x${MINUTES}`
  const samples = [...(text ?? '').matchAll(SAMPLE)].filter(([, name]) => /^(upstart_|process_start_time)/.test(name!))
  return [
    { series: `up{${own}}`, values: isSwitchedOff ? `1+0x60 ${constant('0')}` : constant(text === null ? '0' : '1') },
    ...samples.map(([, name, labels, value]) => ({
      series: `${name}{${[own, ...(labels === undefined ? [] : [labels])].join()}}`,
      values: isSwitchedOff ? `${value}+0x60 stale` : constant(value!)
    }))
  ]
}
