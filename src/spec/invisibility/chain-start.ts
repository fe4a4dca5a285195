/** Tests that an upgrade and its rollback can start on an empty state, together with all their simulation objects. */
import { type Finding, historyRows } from './findings.ts'
import { type ChainSetup, INSTALLATION_SEED, type Move, play, type Response } from './paired-histories.ts'

export interface ChainStart {
  /** The level (the index in the chain) of the oldest version that can be served, or undefined if no history can be run at all. */
  first: number | undefined
  findings: Finding[]
  /** Descriptions of what cannot be checked, and why. */
  gaps: string[]
}

interface Failure {
  response: Extract<Response, { kind: 'none' }>
  history: Finding['history']
}

/** Installs the first level, moves to each of the other levels in turn, and returns the failure, if there is one. */
async function failureOf(setup: ChainSetup, [first, ...levels]: readonly number[]): Promise<Failure | undefined> {
  const steps = levels.map((level): Move => ({ do: 'move', levels: [level, level], seed: 1 }))
  const responses = await play(setup, { first: first!, steps }, 0)
  const response = responses.at(-1)
  if (response === undefined) return await installationFailure(setup, first!)
  const history = historyRows(setup, { first: first!, steps: steps.slice(0, responses.length) }, [responses])
  // Ignore conversion errors here, because a migration may rely on data that every real peer has. These errors are reported by
  // the histories that contain calls.
  return response.kind === 'none' && response.obstacle !== 'conversion' ? { response, history } : undefined
}

/** Installs a level, starts the future simulation objects up to the level `simulated`, and returns the failure, if there is one. */
async function installationFailure(setup: ChainSetup, level: number, simulated = level): Promise<Failure | undefined> {
  const peer = setup.open()
  try {
    let response = await peer.move(level, INSTALLATION_SEED)
    if (response.kind !== 'none') response = await peer.simulate(simulated)
    return response.kind === 'none' ? { response, history: [] } : undefined
  } finally {
    await peer.close()
  }
}

const levelsFrom = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, at) => first + at)

/** @param needsHost whether the code reads files on its host, which may not exist on this machine */
export async function startChain(setup: ChainSetup, needsHost: boolean): Promise<ChainStart> {
  const { versions, target } = setup
  const base = target - 1
  const { version } = versions[target]!
  const found: ChainStart = { first: undefined, findings: [], gaps: [] }
  const report = (what: string, failure: Failure | undefined): boolean => {
    if (failure === undefined) return false
    const { response, history } = failure
    if (needsHost || response.obstacle === 'outside' || response.obstacle === 'waits')
      found.gaps.push(`${what} does not start on this machine: ${response.text}`)
    else {
      const text = `${what} does not start: ${response.text}`
      found.findings.push({ severity: 'broken', rule: 'start', text, history, declare: [] })
    }
    return true
  }
  const released = await installationFailure(setup, base)
  if (released !== undefined) {
    const why = `version ${versions[base]!.version} does not start with an empty state here: ${released.response.text}`
    return { ...found, gaps: [`all methods, because ${why}`] }
  }
  if (report(`version ${version}`, await failureOf(setup, [base, target]))) return found
  let first = 0
  for (; first < base; first++) {
    const failure = await failureOf(setup, levelsFrom(first, target))
    if (failure === undefined) break
    const old = versions[first]!.version
    found.gaps.push(`version ${old}, because its adapter does not start`)
    // If the already released versions fail too, the fleet must have retired this version.
    if ((await failureOf(setup, levelsFrom(first, base))) !== undefined) continue
    found.findings.push({
      severity: 'different',
      rule: 'start',
      text: `a peer that still serves version ${old} cannot upgrade to version ${version}: ${failure.response.text}`,
      history: failure.history,
      fix: `Write an adapter for version ${old}, or retire that version before the roll-out and pass --retired ${old}.`,
      declare: []
    })
  }
  if (versions[target]!.hasFuture)
    report(`the adapter for callers of version ${version}`, await installationFailure(setup, base, target))
  const rollback = versions[target + 1]
  if (rollback !== undefined && !report('the rollback', await failureOf(setup, levelsFrom(first, target + 1))))
    if (rollback.reachedFrom.includes(base))
      report('the rollback', await failureOf(setup, [...levelsFrom(first, base), target + 1]))
  return { ...found, first }
}
