/** The formulas of the theoretical laws, the types for their measurements, and the report that compares the two. */
import { framed, gallery } from '../../../sim/report/page.ts'
import { escapeXml, type Plot, renderSvg } from '../../../sim/report/svg-plot.ts'

export interface Row {
  /** A description of the measurement and its fleet. */
  what: string
  peers: number
  theory: number
  measured: number
  /** The expected range of measured / theory − 1. If it is absent, the figure is only informational. */
  expected?: readonly [number, number]
}

export interface Law {
  name: string
  title: string
  unit: string
  /** An explanation of how theory and simulation agree and differ, and of the deviation to expect. */
  said: string
  rows: Row[]
  plot: Plot
}

export interface Sizes {
  peers: number[]
  /** The number of runs for the smallest fleet. Larger fleets get fewer runs, so that each size costs about the same. */
  runs: number
  /** The bundle sizes to test, in pieces. */
  pieces: number[]
}

export const runsOf = ({ peers, runs }: Pick<Sizes, 'peers' | 'runs'>, size: number): number =>
  Math.max(1, Math.round((runs * Math.min(...peers)) / size))

export const deviationOf = ({ theory, measured }: Row): number => (measured === theory ? 0 : measured / theory - 1)

export const holds = (row: Row): boolean => {
  if (row.expected === undefined) return true
  const [least, most] = row.expected
  const deviation = deviationOf(row)
  return deviation >= least && deviation <= most
}

export const mean = (all: readonly number[]): number => all.reduce((sum, one) => sum + one, 0) / all.length

/**
 * Returns the share of informed peers after `rounds` rounds in Serf's convergence simulator, where every informed peer pushes
 * to `fanout` others per round.
 */
export const serfShare = (rounds: number, peers: number, fanout: number): number =>
  1 / (1 + (peers + 1) * Math.exp(-0.5 * fanout * rounds))

/** The inverse of `serfShare`. Returns the number of rounds until a share of the peers is informed. */
export const serfRounds = (share: number, peers: number, fanout: number): number =>
  Math.log(((peers + 1) * share) / (1 - share)) / (0.5 * fanout)

/** Returns the rounds needed to inform all peers, if each informed peer informs one random peer per round (Frieze, Grimmett, Pittel). */
export const pushRounds = (peers: number): number => Math.log2(peers) + Math.log(peers)

/**
 * Returns the minimum time for one source to distribute a file of M parts to N peers, as a multiple of the file's upload time.
 * All peers have equal upload bandwidth and unlimited download bandwidth (Mundinger, Weber, Weiss: "Optimal scheduling of
 * peer-to-peer file dissemination").
 */
export const mundingerTime = (peers: number, parts: number): number => 1 + Math.floor(Math.log2(peers)) / parts

/** Returns the relative standard error of HyperLogLog for the given number of registers. */
export const sketchError = (registers: number): number => 1.04 / Math.sqrt(registers)

/**
 * Returns the relative standard error of linear counting (Whang, Vander-Zanden, Taylor). A sketch of few elements behaves like
 * linear counting, which estimates from the number of empty registers.
 */
export function linearCountingError(elements: number, registers: number): number {
  const load = elements / registers
  return Math.sqrt(registers * (Math.exp(load) - load - 1)) / elements
}

const figure = (value: number): string => value.toFixed(value < 10 ? 2 : 1)
const percent = (share: number): string =>
  !Number.isFinite(share) ? '–' : `${share < 0 ? '−' : '+'}${Math.abs(100 * share).toFixed(0)} %`

const HEAD = ['peers', 'theory', 'measured', 'deviation', 'expected']

function cellsOf(row: Row): string[] {
  const { what, peers, theory, measured, expected } = row
  const band = expected === undefined ? '' : expected.map(percent).join(' to ')
  const said = `${band}${holds(row) ? '' : ': NOT SO'}`
  return [what, peers.toLocaleString('en'), figure(theory), figure(measured), percent(deviationOf(row)), said]
}

/** Formats the results as Markdown tables, as they appear in the documentation. */
export function tableOf(laws: readonly Law[]): string {
  return laws
    .map(({ title, unit, rows }) => {
      const head = [`${title} (${unit})`, ...HEAD]
      const lines = [head, head.map((_, index) => (index === 0 ? '---' : '--:')), ...rows.map(cellsOf)]
      return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')
    })
    .join('\n\n')
}

function section(law: Law): string {
  const row = (cells: readonly string[], tag: string) =>
    `<tr>${cells.map((one) => `<${tag}>${escapeXml(one)}</${tag}>`).join('')}</tr>`
  const rows = [row([law.unit, ...HEAD], 'th'), ...law.rows.map((one) => row(cellsOf(one), 'td'))]
  const table = `<div class="wide"><table>${rows.join('\n')}</table></div>`
  return `<h2>${escapeXml(law.title)}</h2><p>${escapeXml(law.said)}</p>${table}${gallery([law.plot])}`
}

/** Returns the contents of `validation.html` and of each plot's SVG file, by file name. */
export function filesOf(laws: readonly Law[], command: string): Record<string, string> {
  const title = 'The simulated protocol against theory'
  const body = `<h1>${title}</h1><p class="dim"><code>${escapeXml(command)}</code></p>${laws.map(section).join('\n')}`
  return {
    'validation.html': framed(title, body),
    ...Object.fromEntries(laws.map(({ plot }) => [`${plot.name}.svg`, `${renderSvg(plot)}\n`]))
  }
}
