/** Expands the faults in a scenario file into concrete faults. The affected peers and times are derived from the seed. */

import { FieldError, type FieldPath } from '../../src/field-issues.ts'
import { Generator } from '../../src/prng.ts'
import { labelsOf, matches } from '../network/topology.ts'
import { drawWithin } from '../numbers.ts'
import type { Fault, Scenario } from '../scenario.ts'
import type { Enclosed } from './attachments.ts'
import { replayOutages } from './outages.ts'
import type { Document, DocumentFault } from './schema.ts'

const FAULTS_STREAM = 9
const CHURN_STREAM = 10

export function expandFaults(document: Document, scenario: Scenario, { outages, inventory }: Enclosed): Fault[] {
  const random = new Generator(scenario.seed, FAULTS_STREAM)
  const faults = document.faults.flatMap((fault, index) => strike(random, fault, scenario, ['faults', index]))
  const traced = outages === undefined ? [] : replayOutages(outages, scenario, inventory, document.outages?.until)
  return faults.concat(churn(document, scenario), traced).sort((a, b) => a.atMs - b.atMs)
}

function strike(random: Generator, fault: DocumentFault, scenario: Scenario, path: FieldPath): Fault[] {
  if (fault.what === 'stop') return [{ atMs: fault.at, what: 'stop' }]
  const nodes = chosen(random, fault, scenario, path)
  if (fault.what === 'partition') {
    const cells = new Array<number>(scenario.peers).fill(0)
    for (const node of nodes) cells[node] = 1
    return [
      { atMs: fault.at, what: 'partition', cells },
      { atMs: fault.at + fault.for, what: 'heal' }
    ]
  }
  return nodes.flatMap((node) => one(random, fault, node, fault.at + random.fraction() * fault.over, scenario, path))
}

function one(
  random: Generator,
  fault: Exclude<DocumentFault, { what: 'stop' | 'partition' }>,
  node: number,
  atMs: number,
  { peers }: Scenario,
  path: FieldPath
): Fault[] {
  switch (fault.what) {
    case 'crash':
      return [{ atMs, what: 'crash', node, downMs: drawWithin(random, fault.down) }]
    case 'flap':
      return [{ atMs, what: 'flap', node, share: fault.links }]
    case 'slow': {
      const slow: Fault = { atMs, what: 'slow', node, delayMs: fault.delay, factor: fault.factor }
      return fault.for === undefined
        ? [slow]
        : [slow, { atMs: atMs + fault.for, what: 'slow', node, delayMs: 0, factor: 1 }]
    }
    case 'skew':
      return [{ atMs, what: 'skew', node, skewMs: signed(fault.by, path) }]
    case 'load':
      return [
        { atMs, what: 'load', node, perSecond: fault.calls },
        { atMs: atMs + fault.for, what: 'load', node, perSecond: 0 }
      ]
    case 'lock':
      return [{ atMs, what: 'lock', node, forMs: fault.for }]
    case 'hostile':
      return [{ atMs, what: 'hostile', node, forMs: fault.for }]
    case 'forge':
      return [{ atMs, what: 'forge', node, from: random.below(peers) }]
    default:
      return [{ atMs, what: fault.what, node }]
  }
}

/** Parses a signed duration into milliseconds. */
function signed(by: string | number, path: FieldPath): number {
  const found = /^\s*([+-]?)(\d+)\s*(ms|s|m|h)?\s*$/.exec(String(by))
  if (found === null)
    throw new FieldError([...path, 'by'], `"${by}" is not a signed duration; use a value such as +10m or -30s`)
  const ms =
    Number(found[2]) * { ms: 1, s: 1000, m: 60_000, h: 3_600_000 }[(found[3] ?? 'ms') as 'ms' | 's' | 'm' | 'h']
  return found[1] === '-' ? -ms : ms
}

interface Choice {
  nodes?: number[] | undefined
  count?: number | undefined
  share?: number | undefined
  where: Record<string, string[]>
}

function chosen(
  random: Generator,
  { nodes, count, share, where }: Choice,
  scenario: Scenario,
  path: FieldPath
): number[] {
  const { peers } = scenario
  const given = Object.entries({ nodes, count, share }).flatMap(([name, one]) => (one === undefined ? [] : [name]))
  if (given.length > 1)
    throw new FieldError([...path, given[1]!], `"${given[0]}" already selects the peers; remove one of the two fields`)
  const beyond = nodes?.find((node) => node >= peers)
  if (beyond !== undefined)
    throw new FieldError([...path, 'nodes'], `there is no peer ${beyond}; peers are numbered 0 to ${peers - 1}`)
  const all = nodes ?? Array.from({ length: peers }, (_, node) => node)
  const alike = Object.keys(where).length === 0 ? all : all.filter((node) => matches(labelsOf(scenario, node), where))
  if (alike.length === 0)
    throw new FieldError([...path, 'where'], 'no peer has these labels; see "labels" and "topology"')
  if (count === undefined && share === undefined) return alike
  if (count !== undefined && count > alike.length)
    throw new FieldError([...path, 'count'], `only ${alike.length} peers match; use a lower count`)
  // Select at least one peer, as for canaries. Otherwise the fault would be silently dropped in a small fleet.
  return random.sample(alike, count ?? Math.max(share! > 0 ? 1 : 0, Math.round(alike.length * share!)))
}

/** Generates churn: peers alternate between being online and offline, and some never return. Peer 0 always stays online. */
function churn(document: Document, { seed, peers }: Scenario): Fault[] {
  if (document.churn === undefined) return []
  const { stay, away, forever, from, until } = document.churn
  const random = new Generator(seed, CHURN_STREAM)
  const drawn = (meanMs: number) => -Math.log(1 - random.fraction()) * meanMs
  const faults: Fault[] = []
  for (let node = 1; node < peers; node++) {
    for (let atMs = from + drawn(stay); atMs < until; atMs += drawn(stay)) {
      if (random.chance(forever)) {
        faults.push({ atMs, what: 'depart', node })
        break
      }
      const downMs = drawn(away)
      faults.push({ atMs, what: 'crash', node, downMs })
      atMs += downMs
    }
  }
  return faults
}
