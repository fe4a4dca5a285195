/**
 * Defines the kinds of faults that a peer reports about itself in its annex, and the fix for each kind (SPEC O31, C50). The fix
 * is built by the peer that reads the fault, because operators run the suggested commands and the reporting peer is not
 * trusted. Only fields that pass validation appear in a fix.
 */
import { z } from 'zod'
import { nameSchema, versionSchema } from '../../src/names.ts'
import { meaningOf } from '../../src/overlay/protocol/alarms.ts'
import type { Fault } from '../../src/overlay/protocol/annex.ts'
import { CLOCK_FIX, ROOM_FIX } from './peer-status.ts'
import type { ConcernKind } from './status.ts'

/** What a fault means for an operator. */
export interface FaultAdvice {
  concern: ConcernKind
  fix: string
  /** The affected object, or null if the fault affects the whole peer. */
  object: string | null
  /** Whether client requests fail because of the fault. */
  affectsClients: boolean
  /**
   * Whether the fault is a likely cause of the affected object's failures on this host. If so, the failures are not blamed on
   * the version.
   */
  explainsFailures: boolean
  /** Whether the faulty peer's own status already lists the problem in full, as a settings problem or an alarm. */
  isListedLocally: boolean
}

interface FaultKind<Fields> {
  concern: ConcernKind
  /** The schema of the fault's fields. A field named `object` identifies the affected object. */
  fields: z.ZodType<Fields>
  fix(fields: Fields): string
  /** @default never */
  affectsClients?(fields: Fields): boolean
  /** @default never */
  explainsFailures?(fields: Fields): boolean
  /** @default false */
  isListedLocally?: boolean
}

/** Infers the type of the fields from their schema. */
const kind = <Fields>(definition: FaultKind<Fields>): FaultKind<unknown> => definition

const ASK_DOCTOR = 'for the fix, run this on its host: upstart doctor --data DIR'
const NO_FIELDS = z.object({})
/** A path or an address without characters that a shell would interpret. */
const word = z.string().regex(/^[\w.:/@+[\]-]+$/)
const always = (): boolean => true

const FAULT_KINDS: Readonly<Record<string, FaultKind<unknown>>> = {
  disk: kind({
    concern: 'disk',
    fields: z.object({ full: z.boolean().default(false) }),
    fix: () => ROOM_FIX,
    affectsClients: ({ full }) => full,
    explainsFailures: ({ full }) => full
  }),
  clock: kind({ concern: 'clock', fields: NO_FIELDS, fix: () => CLOCK_FIX }),
  alarm: kind({
    concern: 'alarm',
    fields: z.object({ name: z.string().regex(/^[A-Z]\w*$/) }),
    fix: ({ name }) => meaningOf(name)?.fix.replaceAll('`', '"') ?? ASK_DOCTOR,
    isListedLocally: true
  }),
  kept: kind({
    concern: 'host',
    fields: NO_FIELDS,
    fix: () => 'to find the state and delete it, run this on its host: upstart doctor --data DIR',
    isListedLocally: true
  }),
  volatile: kind({
    concern: 'host',
    fields: z.object({ object: nameSchema, pid: z.int().min(1) }),
    fix: ({ object, pid }) =>
      `if the files matter, copy them from /proc/${pid}/root on its host before ${object} restarts. Then ship a version that writes them to its state directory, or to /tmp if they are temporary`
  }),
  unreversed: kind({
    concern: 'host',
    fields: z.object({ object: nameSchema, hasHook: z.boolean() }),
    fix: ({ object, hasHook }) =>
      hasHook
        ? `the peer retries "afterAbort" every 30 s, and "upstart logs ${object}" shows its output; if the hook is wrong, reverse "beforeStop" by hand, and inject a version that replaces that version: upstart init --running`
        : 'restart that peer, which restarts the server and clears this warning. If the effect of the hook survives a restart, reverse it by hand. To automate this, add an "afterAbort" hook to the recipe',
    isListedLocally: true
  }),
  setting: kind({ concern: 'setting', fields: NO_FIELDS, fix: () => ASK_DOCTOR, isListedLocally: true }),
  bootstrap: kind({ concern: 'setting', fields: NO_FIELDS, fix: () => ASK_DOCTOR, isListedLocally: true }),
  port: kind({
    concern: 'setting',
    fields: z.object({ object: nameSchema, address: word, isTaken: z.boolean() }),
    fix: ({ address, isTaken }) =>
      isTaken
        ? `on its host, stop the program that listens on ${address}; the peer then opens the port within seconds`
        : `on its host, correct the address ${address} in the peer's configuration`,
    affectsClients: always,
    isListedLocally: true
  }),
  retired: kind({
    concern: 'setting',
    fields: z.object({ object: nameSchema, class: nameSchema, newest: versionSchema, inUse: z.boolean() }),
    fix: (one) =>
      `move that listener's clients to version ${one.newest}, and write ${one.class}@${one.newest} in the peer's configuration; if it has no clients, remove the listener`,
    affectsClients: ({ inUse }) => inUse,
    isListedLocally: true
  }),
  listener: kind({
    concern: 'setting',
    fields: z.object({ newest: word.optional(), inUse: z.boolean() }),
    fix: ({ newest = 'CLASS@VERSION' }) =>
      `if the listener is wrong, write ${newest} in the peer's configuration, or whichever version its clients need. Otherwise inject the version that the listener refers to`,
    affectsClients: ({ inUse }) => inUse,
    isListedLocally: true
  }),
  permission: kind({
    concern: 'setting',
    fields: z.object({ object: nameSchema, need: word }),
    fix: ({ need }) =>
      `on its host, restart the peer with --allow ${need}, or with that value under "allow" in its configuration file`,
    explainsFailures: always,
    isListedLocally: true
  }),
  file: kind({
    concern: 'setting',
    fields: z.object({ object: nameSchema, path: word }),
    fix: ({ path }) => `on its host, create ${path} so that the peer can read it, and restart the peer`,
    explainsFailures: always,
    isListedLocally: true
  })
}

/** Returns the advice for a fault. A fault with an unknown kind or invalid fields gets a generic fix. */
export function adviseOn({ kind: name, fields = {} }: Pick<Fault, 'kind' | 'fields'>): FaultAdvice {
  const known = Object.hasOwn(FAULT_KINDS, name) ? FAULT_KINDS[name] : undefined
  const parsed = known?.fields.safeParse(fields)
  const { concern = 'host', isListedLocally = false } = known ?? {}
  const general = { concern, isListedLocally, object: null, affectsClients: false, explainsFailures: false }
  if (known === undefined || parsed?.success !== true) return { ...general, fix: ASK_DOCTOR }
  return {
    ...general,
    fix: known.fix(parsed.data),
    object: nameSchema.safeParse(fields['object']).data ?? null,
    affectsClients: known.affectsClients?.(parsed.data) ?? false,
    explainsFailures: known.explainsFailures?.(parsed.data) ?? false
  }
}
