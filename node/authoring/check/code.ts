/**
 * Loads the code of the class upgrade under check (SPEC Q5). The in-memory stage gets imported classes. The disk and process
 * stages get link plans, and share the retry logic at the end of this file.
 */
import { setTimeout } from 'node:timers/promises'
import type { CheckedCode } from '../../../src/spec/stages/stage.ts'
import type { Needs } from '../../../src/upgrade/permissions.ts'
import type { LinkPlan } from '../../peer/process-protocol/host.ts'
import { importDefault } from '../../peer/runtime/object-runtime.ts'
import type { ClassPlan } from './check-input.ts'

async function importClass<Link extends { module: string }>(link: Link) {
  const Class = await importDefault(link.module)
  return { ...link, construct: (context: unknown) => new Class(context) }
}

export async function loadCode(plan: ClassPlan): Promise<CheckedCode> {
  const { future, past, transform } = plan
  return {
    from: plan.from,
    to: plan.to,
    old: await importClass(plan.old),
    new: await importClass(plan.new),
    future: future === null ? null : await importClass(future),
    past: past === null || past === 'subtype' ? past : await importClass(past),
    transform: transform === null ? null : await importDefault(transform)
  }
}

/** The links of both versions, and the module of the transform function. */
export interface LinkedCode {
  old: LinkPlan
  new: LinkPlan
  future: LinkPlan | null
  past: LinkPlan | null
  transform: string | null
  needs?: Needs | undefined
}

export function linkedCode(plan: ClassPlan): LinkedCode {
  const link = (role: LinkPlan['role'], version: number, className: string) => ({ role, version, className })
  const { old, new: next, future } = plan
  // With `past: 'subtype'` the host forwards every call unchanged, so the link has no module.
  const past = plan.past === 'subtype' ? { interface: old.interface, intercepts: [], module: null } : plan.past
  return {
    old: { ...link('current', plan.from, old.className), ...old, intercepts: [] },
    new: { ...link('current', plan.to, next.className), ...next, intercepts: [] },
    future: future === null ? null : { ...link('future', plan.to, next.className), ...future },
    past: past === null ? null : { ...link('past', plan.from, old.className), ...past },
    transform: plan.transform,
    needs: plan.needs
  }
}

/** Returns the chain that a peer runs before or after its upgrade, including the future simulation object if it has been started. */
export function selectLinks(code: LinkedCode, isUpgraded: boolean, isSimulated: boolean): LinkPlan[] {
  const { old, new: next, past, future } = code
  if (isUpgraded) return past === null ? [next] : [past, next]
  return isSimulated && future !== null ? [old, future] : [old]
}

/** The identity of the object under check. */
export const CHECKED = { object: 'checked', peer: 'peer-under-check', group: null, skipsWaits: true }

/** Plans the transform function. @param isSimulated whether the future simulation object has been started */
export function planTransform({ old, new: next, transform }: LinkedCode, isSimulated: boolean) {
  const futures = isSimulated ? [next.version] : []
  return { ...CHECKED, module: transform, from: old.version, to: next.version, skipped: [], carried: [], futures }
}

/** The errors after which a client retries a call with the same id (SPEC N14). */
const RETRIABLE: ReadonlySet<string> = new Set(['Unavailable', 'OutcomeUnknown'])
/** 100 retries, 5 ms apart, are enough for an object that calls itself while it starts. */
const MAX_RETRIES = 100
const RETRY_DELAY_MS = 5

export function isIdempotent({ old, new: next, future, past }: LinkedCode, version: number, method: string): boolean {
  const links = [old, next, future, past].filter((link) => link?.version === version)
  return links.some((link) => link?.interface.methods[method]?.idempotent === true)
}

export async function withRetries<Answer>(mayRetry: () => boolean, call: () => Promise<Answer>): Promise<Answer> {
  for (let left = MAX_RETRIES; ; left--) {
    try {
      return await call()
    } catch (error) {
      if (left === 0 || !RETRIABLE.has((error as Error).name) || !mayRetry()) throw error
      await setTimeout(RETRY_DELAY_MS)
    }
  }
}
