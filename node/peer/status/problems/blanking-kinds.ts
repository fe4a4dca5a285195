/** The problem of a host whose data has been blanked after it installed a version (SPEC L58). */
import { z } from 'zod'
import { MAX_FAULT_TEXT } from '../../../../src/overlay/protocol/annex.ts'
import type { Blanking } from '../../../../src/overlay/protocol/later-comparison.ts'
import { option, type Remedy, step, upstart } from '../../../../src/remedy.ts'
import { findingIdSchema } from '../../../../src/upgrade/peer-rehearsal.ts'
import { peerArgument } from '../remedies/peer-remedies.ts'
import { IF_FAULTY } from '../remedies/remedies.ts'
import { leaveVersion } from '../remedies/version-remedies.ts'
import { standingOf } from '../report/logged-standing.ts'
import type { Status } from '../report/status.ts'
import { reportedKind } from './kind-definition.ts'
import type { Problem } from './problem.ts'

const SEPARATOR = ','
/** Another peer has chosen these names, and they become arguments of a command. */
const ITEM = /^[^\s\p{C},-][^\s\p{C},]*( [^\s\p{C},]+)*$/u

const split = (list: string): string[] => (list === '' ? [] : list.split(SEPARATOR))
const listSchema = (item: z.ZodType) =>
  z.string().refine((list) => split(list).every((one) => item.safeParse(one).success))

const factsSchema = z.object({
  /** The argument of `--from`. It is empty if the earlier state is gone. */
  from: z.string().regex(/^(\w[\w-]*)?$/),
  /** The lists hold as many of the findings as fit, and only the items whose names are not masked. */
  items: listSchema(z.string().regex(ITEM)),
  ids: listSchema(findingIdSchema),
  findings: z.int().min(1)
})

type Facts = z.infer<typeof factsSchema>

function join(all: readonly string[]): string {
  const fitting = all.filter((_, at) => all.slice(0, at + 1).join(SEPARATOR).length <= MAX_FAULT_TEXT)
  return fitting.join(SEPARATOR)
}

export function describeBlankings(findings: readonly Blanking[], from: string): Facts {
  const items = findings.flatMap(({ item, isMasked }) => (isMasked || !ITEM.test(item) ? [] : item))
  return { from, items: join(items), ids: join(findings.map(({ id }) => id)), findings: findings.length }
}

interface ListedBlankings {
  /** The ids of the open findings on each host, and on all of them. */
  ofHosts: string[][]
  ids: string[]
  /** Whether a host has further findings, for which its problem has no room. */
  isCut: boolean
}

export function listBlankings({ fleetProblems = [] }: Partial<Status>, version: number): ListedBlankings {
  const problems = fleetProblems.filter(({ kind, subject }) => kind === 'blanked' && subject.version === version)
  const all = problems.flatMap(({ facts }) => factsSchema.safeParse(facts).data ?? [])
  const ofHosts = all.map(({ ids }) => split(ids))
  const isCut = all.some(({ ids, findings }) => split(ids).length < findings)
  return { ofHosts, ids: [...new Set(ofHosts.flat())], isCut }
}

function advise({ subject, facts }: Problem<Facts>, status: Status): Remedy {
  const { object = '', version = 0, peer = status.peer } = subject
  const host = peerArgument(status, peer)
  const only = split(facts.items).flatMap((item) => ['--only', item])
  const recovery =
    only.length > 0
      ? step('put the values back', upstart`recover ${object} --host ${host} --from ${facts.from} ${only}`)
      : step('see how to put the values back', upstart`recover ${object} --host ${host}`)
  const isStanding = standingOf(status, version) !== 'withdrawn'
  const ids = split(facts.ids)
  return [
    ...(facts.from === '' ? [] : [option('repair', 'if the values are needed', recovery)]),
    ...(isStanding ? leaveVersion(status, version, IF_FAULTY).slice(0, 1) : []),
    option('accept', 'if they were meant to be cleared', step('accept that', upstart`accept ${version} --only ${ids}`)),
    option('inspect', null, step('see examples', upstart`findings ${host}`))
  ]
}

export const BLANKING_KINDS = {
  blanked: reportedKind({
    title: 'values have been blanked since the upgrade',
    concern: 'version',
    facts: factsSchema,
    text: ({ subject }) => `data of ${subject.object} has been blanked since the upgrade to version ${subject.version}`,
    remedy: advise,
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { from: '1', items: 'orders note', ids: 'Cart:changed:table:orders:note', findings: 1 },
      detail: 'table orders: 38 of 40 rows have lost their value (note)'
    }
  })
}
