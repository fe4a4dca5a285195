/** Describes what the check of a group has found, with the peer, the version and the adapter of each call. */

import { formatCount } from '../../format.ts'
import { exactDuration } from '../../schedule/duration.ts'
import {
  argumentsText,
  clipped,
  describeBrokenLaw,
  type Finding,
  MAX_CELL,
  responseText,
  valueText
} from '../invisibility/findings.ts'
import { otherSide, type Unreadable } from './cross-reads.ts'
import {
  asMixed,
  type CallEnd,
  type ClientCall,
  type GroupHistory,
  type GroupRun,
  type GroupService,
  type GroupStep,
  isDisturbance,
  isInvariant,
  isUpgraded,
  listClientCalls,
  listPeerCalls,
  type PeerCall,
  type Placed,
  versionAt
} from './group-histories.ts'
import { isCached, type PairedRuns, type Violation } from './group-laws.ts'
import { advisePlacement } from './placement-advice.ts'

export interface GroupFinding extends Finding {
  /** The upgraded class in whose report the finding is listed. */
  className: string
  isOfGroup: true
}

/** A history after which an invariant is not true. */
export interface BrokenInvariant {
  readonly history: GroupHistory
  readonly run: GroupRun
  readonly read: ClientCall
  /** Whether the previous version alone breaks it too. */
  readonly isInherited: boolean
  /** Whether it is inherited, and holds if all peers run the new version. */
  readonly isCorrected: boolean
}

const RACE_ADVICE =
  'A client has called while a method was awaiting something. After an await, read the state again, and change only what was sent.'
const RECIPE = 'docs/tasks/migrations.md#keep-new-fields-in-entries-that-are-sent-on'
/** The number of different calls between objects that are shown for one step. */
const MAX_NESTED = 4

const isRollback = ({ object: { service }, running }: CallEnd): boolean =>
  running > versionAt(service, service.levels.new)

export function runningText(end: CallEnd): string {
  const { titles, versions } = end.object.service
  const title = titles[versions.findIndex(({ version }) => version === end.running)]
  return isRollback(end) ? `${title} (rolled back)` : `${title}@${end.running}`
}

/** Returns the adapter that serves a version on an object. After a rollback, the restored class serves its own callers. */
export function adapterText(end: CallEnd, version: number): string | undefined {
  const { service } = end.object
  const isRestored = isRollback(end) && version === versionAt(service, service.levels.old)
  if (version === end.running || isRestored) return undefined
  return version < end.running ? 'past adapter' : 'future adapter'
}

function endText(end: CallEnd, version: number): string {
  const adapter = adapterText(end, version)
  return `${runningText(end)} on ${end.object.peer}${adapter === undefined ? '' : ` (${adapter})`}`
}

const invocationText = (method: string, args: readonly unknown[], version: number): string =>
  `${method}(${argumentsText(args)})@${version}`

const clientCallText = ({ object, method, args, level }: ClientCall): string =>
  invocationText(method.name, args, versionAt(object.service, level))

function outcomeText({ outcome, trouble, held }: PeerCall): string {
  if (held !== undefined) return held === 'calls' ? 'held' : 'executed, but the reply is held'
  if (trouble === 'unreachable') return 'unreachable'
  if (trouble === 'lost') return 'executed, but the reply is lost'
  if ('error' in outcome) return clipped(`${outcome.error}: ${outcome.text}`, MAX_CELL)
  return outcome.value == null ? '' : clipped(valueText(outcome.value), MAX_CELL)
}

/** Lists the calls of a step without their retries. Of many calls, those that have failed or passed an adapter are shown. */
function nestedRows(calls: readonly PeerCall[]): Finding['history'] {
  const rankOf = ({ to, version, outcome }: PeerCall): number =>
    Number('error' in outcome) * 2 + Number(to !== undefined && adapterText(to, version) !== undefined)
  const rows = calls.map((call) => {
    const { from, code, to, method, args, version } = call
    const outcome = outcomeText(call)
    const route = `${endText(from, code)} → ${to === undefined ? 'another peer' : endText(to, call.trouble === 'unserved' ? to.running : version)}`
    return {
      step: `  ${route}: ${invocationText(method, args, version)}`,
      responses: outcome === '' ? [] : [outcome],
      rank: rankOf(call)
    }
  })
  const distinct = [...new Map(rows.map((row) => [JSON.stringify(row), row])).values()]
  const kept = distinct.toSorted((one, other) => other.rank - one.rank).slice(0, MAX_NESTED)
  const shown = distinct.filter((row) => kept.includes(row)).map(({ step, responses }) => ({ step, responses }))
  const more = distinct.length - kept.length
  return more === 0 ? shown : [...shown, { step: `  … ${formatCount(more, 'more call')}`, responses: [] }]
}

/** @param disturbance the last one before the step */
function eventText(step: Exclude<GroupStep, ClientCall>, disturbance: GroupStep | undefined): string {
  switch (step.do) {
    case 'cut':
      return `*${step.peer} becomes unreachable*`
    case 'lose':
      return step.part === 'calls'
        ? `*the calls from ${step.from} to ${step.to} get lost*`
        : `*the replies from ${step.to} to ${step.from} get lost*`
    case 'hold':
      return `*a ${step.part === 'calls' ? 'message from' : 'reply to'} ${step.from.service.name} on ${step.from.peer} will be late*`
    case 'overlap':
      return step.part === 'start'
        ? '*the next two calls begin at the same moment*'
        : `*a ${step.part === 'calls' ? 'message' : 'reply'} is held during the next calls*`
    case 'wait':
      return `*${exactDuration(step.ms)} later*`
    case 'heal':
      return disturbance?.do === 'overlap' ? '*the overlapping calls finish*' : '*the network recovers*'
    case 'move':
      return `*${step.object.service.name} on ${step.object.peer} ${step.phase === 'new' ? 'upgrades' : 'rolls back'}*`
  }
}

/** @param runs the mixed run, and the uniform run if the finding compares them @param read the final read that is shown */
function listRows({ steps, last }: GroupHistory, runs: readonly GroupRun[], read?: ClientCall): Finding['history'] {
  const [mixed] = runs as [GroupRun]
  const running = new Map<Placed, number>()
  const callRow = (call: ClientCall, level: number) => {
    const made = asMixed(call)
    const { service } = call.object
    const end = endText({ object: call.object, running: versionAt(service, level) }, versionAt(service, made.level))
    const texts = runs
      .filter((run) => run === mixed || run.responses.has(call))
      .map(({ responses }) => clipped(responseText(responses.get(call)), MAX_CELL))
    const responses = [...new Set(texts)].filter((text) => text !== 'null' || texts[0] !== texts.at(-1))
    return { step: `client → ${end}: ${clientCallText(made)}`, responses }
  }
  const rows = steps.slice(0, mixed.traces.length).flatMap((step, at) => {
    if (step.do === 'move') running.set(step.object, step.object.service.levels[step.phase])
    const own =
      step.do === 'call'
        ? callRow(step, running.get(step.object) ?? step.object.service.levels.old)
        : { step: eventText(step, steps.slice(0, at).findLast(isDisturbance)), responses: [] }
    return [own, ...nestedRows(mixed.traces[at]!.calls)]
  })
  const ofReads = new Set([...mixed.nested.values()].flat())
  const late = mixed.traces[steps.length]?.calls.filter((call) => !ofReads.has(call)) ?? []
  if (read === undefined && late.length === 0) return rows
  const recovery = steps.findLast((step) => isDisturbance(step) || step.do === 'heal')?.do ?? 'heal'
  const event = recovery === 'hold' || recovery === 'overlap' ? 'the late message arrives' : 'the network recovers'
  const isNew = read?.object.service.isAdded === true
  const end = last === 'new' ? 'all peers upgrade' : 'all peers roll back'
  const ending = `${recovery === 'heal' ? '' : `${event}, and then `}${isNew ? 'time passes' : end}`
  const final = read === undefined ? [] : [callRow(read, read.object.service.levels[last])]
  return [...rows, { step: `*${ending}*`, responses: [] }, ...nestedRows(late), ...final]
}

function adviseCache(violation: Violation): string | undefined {
  const { call } = violation.spot
  if (violation.history.pace !== undefined || !isCached(violation, call)) return undefined
  return `The new version repeats an outdated response to ${call.method.name} without asking the other peers, even a day later. Make its cache expire, or clear it also after a write through another peer.`
}

const adviseRace = ({ steps }: GroupHistory): string | undefined =>
  steps.some((step) => step.do === 'hold' || step.do === 'overlap') ? RACE_ADVICE : undefined

export function describeBrokenInvariant({
  history,
  run,
  read,
  isInherited,
  isCorrected
}: BrokenInvariant): GroupFinding {
  const response = run.responses.get(read)
  const result = `${response?.kind === 'value' ? 'returns ' : ''}${responseText(response)}`
  const inherited = isCorrected
    ? '. The previous version is the cause, and the new one alone keeps it'
    : '. The previous version alone breaks it too'
  const advice =
    'Correct the code or the invariant. If clients never call one of these methods, reserve it for peers with "access".'
  return {
    className: read.object.service.name,
    isOfGroup: true,
    severity: isCorrected ? 'warning' : 'broken',
    rule: 'invariant',
    text: `the invariant ${read.method.name}() on ${read.object.peer} ${result}${isInherited ? inherited : ''}`,
    history: listRows(history, [run], read),
    fix: isCorrected ? 'Real data may already break it, so repair that data.' : (adviseRace(history) ?? advice),
    declare: []
  }
}

/** Builds the findings of one check. */
export class GroupFindings {
  /** The classes to which a finding can belong. An added class gets one only if no class is upgraded. */
  readonly #owners: readonly GroupService[]
  readonly #objects: readonly Placed[]

  constructor(objects: readonly Placed[]) {
    this.#objects = objects
    const services = [...new Set(objects.map(({ service }) => service))]
    this.#owners = services.some(isUpgraded) ? services.filter(isUpgraded) : services.filter(({ isAdded }) => isAdded)
  }

  #ownerOf(...services: (GroupService | undefined)[]): GroupService {
    return services.find((one) => one !== undefined && this.#owners.includes(one)) ?? this.#owners[0]!
  }

  #compared({ history, mixed, uniform, spot }: Violation) {
    const { call } = spot
    const owner = this.#ownerOf(call.object.service, ...listPeerCalls(mixed).map(({ to }) => to?.object.service))
    const version = versionAt(owner, owner.levels[history.uniform])
    const result = ({ responses }: GroupRun): string => {
      const response = responses.get(call)
      return `${response?.kind === 'value' ? 'returns ' : ''}${responseText(response)}`
    }
    const callers = listClientCalls(history).some(({ asOld }) => asOld !== undefined) ? 'peers and clients' : 'peers'
    // A long history reads what many writes have left, so declaring the read would only move the finding to the next one.
    const writes =
      history.pace === undefined ? [] : listClientCalls(history).filter(({ method }) => method.kind === 'mutator')
    // No declaration excuses a false invariant.
    const suspects = isInvariant(call) ? [] : [...writes.filter(({ method }) => method !== call.method), call]
    return {
      owner,
      what: `${clientCallText(call)} on ${call.object.peer} ${result(mixed)}, but it ${result(uniform)} if all ${callers} run version ${version}`,
      parts: {
        className: owner.name,
        isOfGroup: true as const,
        history: listRows(history, [mixed, uniform], history.reads.includes(call) ? call : undefined),
        declare: [
          ...new Set(suspects.filter(({ object }) => object.service === owner).map(({ method }) => method.name))
        ]
      }
    }
  }

  /** Describes a violation of the first law. */
  differentState(violation: Violation): GroupFinding {
    const { history, isDoubtful } = violation
    const { what, parts } = this.#compared(violation)
    const moments = history.last === 'undone' ? 'upgrade or roll back' : 'upgrade'
    const doubt = isDoubtful ? '. Clients got different responses before, which may explain that' : ''
    const isInFlight = listPeerCalls(violation.mixed).some(({ trouble }) => trouble !== undefined)
    const inFlight =
      'Work was in flight. Check that the form or the migration converts queued messages, and that both versions give a retry the same id. '
    return {
      ...parts,
      severity: isDoubtful ? 'warning' : 'different',
      rule: 'group state',
      text: `the outcome of calls between peers depends on when they ${moments}: ${what}${doubt}`,
      fix:
        adviseCache(violation) ??
        adviseRace(history) ??
        advisePlacement(violation) ??
        `${isInFlight ? inFlight : ''}Compare the arguments and the replies above with what each version expects.`
    }
  }

  /** Describes a read that fails on what the clients of the other version have written. */
  unreadable({ writer, read, runs, stored }: Unreadable): GroupFinding {
    const { service } = read.object
    const { history, run } = runs[writer]
    const own = runs[otherSide(writer)].run
    const moves = this.#objects
      .filter((one) => isUpgraded(one.service))
      .map((object): GroupStep => ({ do: 'move', object, phase: 'new' }))
    // A report assumes that the peers begin at the previous version.
    const first = writer === 'new' ? moves : []
    const idle = first.map(() => ({ ...run.traces[0]!, calls: [] }))
    const shown = { ...run, traces: [...idle, ...run.traces] }
    const version = versionAt(service, service.levels[writer])
    return {
      className: service.name,
      isOfGroup: true,
      severity: 'different',
      rule: 'stored',
      text: `${clientCallText(read)} cannot read what a client of version ${version} has written: ${stored}`,
      history: listRows({ ...history, steps: [...first, ...history.steps] }, [shown, own], read),
      fix: 'If an entry has changed, describe the change in the class\'s "form", or convert it in the migration and the adapters. If it has moved to another peer, look for it in both places.',
      declare: [read.method.name]
    }
  }

  brokenLaw({ name }: GroupService, law: string): GroupFinding {
    return { ...describeBrokenLaw(law), className: name, isOfGroup: true }
  }

  /** Describes a violation of the second law. @param supplier the call that has set the field */
  lostField(violation: Violation, supplier: ClientCall): GroupFinding {
    const { what, parts } = this.#compared(violation)
    const field = violation.spot.path.replace(/^(\[\])*\.?/, '')
    return {
      ...parts,
      severity: 'different',
      rule: 'lost field',
      declare: [],
      text: `old code loses ${field === '' ? 'a new value' : `the new field "${field}"`} that ${supplier.method.name} has stored: ${what}`,
      fix: `Old code sends only what it sees of an entry. Let the form pass the new fields through, as ${RECIPE} shows.`
    }
  }

  /** Describes a call that fails because of the way in which the versions fit together. */
  failedCall({ history, mixed }: PairedRuns, call: PeerCall): GroupFinding {
    const { from, code, to, method, version, outcome, trouble } = call
    const callee = to!.object.service
    const caller = endText(from, code)
    const called = `${method}@${version}`
    const { error, text } = outcome as { error: string; text: string }
    const owner = this.#ownerOf(error === 'NoSuchMethod' ? from.object.service : undefined, callee)
    const parts = {
      className: owner.name,
      isOfGroup: true as const,
      rule: 'peer call',
      history: listRows(history, [mixed]),
      declare: []
    } satisfies Partial<GroupFinding>
    if (error === 'NoSuchMethod') {
      const having = callee.versions.find(({ methods }) => methods.some(({ name }) => name === method))
      const fix =
        having &&
        `If the code is written for version ${having.version}, set ${callee.name}: ${having.version} in "static calls".`
      const problem = `${caller} calls ${called}, but version ${version} of ${callee.name} has no such method`
      return {
        ...parts,
        severity: 'broken',
        text: problem,
        fix: fix ?? 'Correct the name, or add the method to "static methods".'
      }
    }
    if (trouble === 'unserved' || error === 'Retired') {
      const missing = trouble === 'unserved' ? 'future' : 'past'
      // A schedule can make one class wait for another, but the peers of one class always meet in both versions.
      const severity = callee === from.object.service || missing === 'past' ? 'different' : 'warning'
      const problem = `${caller} calls ${called}, which ${runningText(to!)} cannot serve, because it has no ${missing} adapter`
      return {
        ...parts,
        severity,
        text: problem,
        fix: `Give ${callee.name} a form or a ${missing} adapter (docs/tasks/classes.md#change-their-protocol).`
      }
    }
    return {
      ...parts,
      severity: 'different',
      text: `${endText(to!, version)} fails a call of ${called} that succeeds between peers of one version: ${clipped(text)}`,
      fix: 'Correct the adapter. If it cannot serve such a call, let it throw Disallowed.'
    }
  }

  /** Describes a failure of the new version that needs no history. */
  failedAlone(service: GroupService, rule: 'start' | 'response', text: string): GroupFinding {
    const fix = 'Look at the code that runs only if context.members() lists other peers.'
    const { name: className } = this.#ownerOf(service)
    return { className, isOfGroup: true, severity: 'different', rule, text, history: [], fix, declare: [] }
  }

  /** Describes a conversion, a start or a call that fails only while the peers run different versions. */
  failedMove({ history, mixed }: PairedRuns): GroupFinding {
    const { obstacle, text } = mixed.failure!
    const step = history.steps[mixed.traces.length - 1]
    const { name: className } = this.#ownerOf(step !== undefined && 'object' in step ? step.object.service : undefined)
    const parts = { className, isOfGroup: true as const, history: listRows(history, [mixed]), declare: [] }
    if (obstacle === 'waits')
      return {
        ...parts,
        severity: 'different',
        rule: 'response',
        text: 'a step does not finish while the peers run different versions'
      }
    const what = obstacle === 'start' ? 'an object does not start' : 'a conversion throws'
    return {
      ...parts,
      severity: 'warning',
      rule: obstacle === 'start' ? 'start' : 'conversion',
      text: `${what} while peers call each other: ${clipped(text)}`,
      fix: 'Real peers upgrade with messages in their queues, so change the code to handle them.'
    }
  }
}
