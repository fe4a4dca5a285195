/** Implements `upstart rehearse` (SPEC Q20), which runs an upgrade on a copy of real state before the upgrade is injected. */

import { isUtf8 } from 'node:buffer'
import { resolve } from 'node:path'
import { parseEnv } from 'node:util'
import { Refusal } from '../../../src/errors.ts'
import { parseEntry, signEntry } from '../../../src/trust/signed-metadata.ts'
import type { RehearsalInit } from '../../authoring/rehearse/rehearse.ts'
import type { Rehearsal } from '../../authoring/rehearse/result.ts'
import { readBounded } from '../../base/files/bounded-file.ts'
import { openUpgradeFile, readEntry, writeUpgradeFile } from '../../peer/bundles/upgrade-file.ts'
import { defineCommand } from '../command.ts'
import type { Answer, Terminal } from '../command-output.ts'
import { collect } from '../options.ts'

interface RehearseOptions {
  state?: string
  parent?: string[]
  source?: string
  sandbox: 'none' | 'bwrap' | 'auto'
  allow?: string[]
  accept?: string[]
  work?: string
  requests?: string
  credentials?: string
  record?: boolean
}

async function rehearseUpgrade(upgrade: string, options: RehearseOptions, terminal: Terminal): Promise<Answer> {
  const { state, parent = [], source, sandbox, allow = [], work, requests, credentials } = options
  if (!['auto', 'bwrap', 'none'].includes(sandbox))
    throw new Refusal('Usage', `--sandbox ${sandbox}: use auto, bwrap or none`)
  if (options.record === true) await checkUnsigned(upgrade)
  if (credentials !== undefined && requests === undefined)
    throw new Refusal('Usage', '--credentials applies only to recorded requests', {
      fix: 'specify the file of recorded requests with --requests'
    })
  const sent = requests === undefined ? undefined : await readRequests(requests, credentials)
  // This is loaded on demand. It imports the object runtime, which other commands do not need.
  const { rehearse } = await import('../../authoring/rehearse/rehearse.ts')
  const results = await rehearse({
    upgrade,
    state,
    parents: parent,
    source,
    sandbox,
    allowed: allow.map((one) => (one.startsWith('.') ? resolve(one) : one)),
    accepted: options.accept ?? [],
    work,
    requests: sent,
    progress: (text, share) => terminal.progress?.(text, share)
  })
  const ok = results.every((one) => one.ok && one.rollback?.ok !== false)
  const { rehearsalText } = await import('./rehearsal-text.ts')
  const lines = results.map((one) => rehearsalText(one))
  let hash: string | null = null
  if (options.record === true) {
    hash = ok ? await record(upgrade, results) : null
    lines.push(
      hash === null
        ? 'nothing was recorded, because the rehearsal did not pass'
        : `recorded in ${upgrade}; entry ${hash}`
    )
  }
  return { json: { ok, objects: results, recorded: hash }, text: lines.join('\n'), failed: !ok }
}

/** Reads the recorded client requests, and the credentials that fill in their placeholders. */
async function readRequests(path: string, credentials: string | undefined): Promise<RehearsalInit['requests']> {
  const { parseRequests, placeholdersIn } = await import('../../base/http/recorded-request.ts')
  const lines = await readBounded(
    path,
    MAX_RECORD_BYTES,
    'specify the file that "upstart-peer --record-requests" wrote'
  )
  // A peer that was killed may have left an incomplete last line, which can end within a character.
  const complete = isUtf8(lines) ? lines : lines.subarray(0, lines.lastIndexOf(0x0a) + 1)
  const { decodeText } = await import('../../../src/text-decoding.ts')
  const sent = parseRequests(decodeText(path, complete), path)
  if (credentials === undefined) return { sent, credentials: {} }
  const bytes = await readBounded(credentials, MAX_RECORD_BYTES, 'specify a file of NAME=VALUE lines')
  const used = new Set(sent.flatMap(({ headers }) => headers.flatMap(([, value]) => placeholdersIn(value))))
  const { listInvalidVariables } = await import('../../library/program/host-variables.ts')
  const invalid = listInvalidVariables(bytes).find((name) => used.has(name))
  if (invalid !== undefined)
    throw new Refusal('Malformed', `${credentials}: the value of ${invalid} is not valid UTF-8`, {
      fix: 'save the file as UTF-8'
    })
  return { sent, credentials: parseEnv(new TextDecoder().decode(bytes)) }
}

/** The maximum size of a file of recorded requests. Peers stop recording slightly below this size. */
const MAX_RECORD_BYTES = 65 * 1024 * 1024

/** Refuses `--record` for a signed file, because recording changes the entry and would invalidate its signatures. */
async function checkUnsigned(upgrade: string): Promise<void> {
  if ((await readEntry(upgrade)).keys.length > 0)
    throw new Refusal('Usage', `${upgrade} is signed, and --record would invalidate the signatures`, {
      fix: 'pack it again without --sign, rehearse it, then sign it'
    })
}

/** Writes the measurements into the upgrade file, so that `status` can show them. @returns The new hash of the entry. */
async function record(upgrade: string, results: readonly Rehearsal[]): Promise<string> {
  await using file = await openUpgradeFile(upgrade)
  const { content, expires } = file.envelope
  const rehearsed = results.map(({ object, transformMs, startMs, neededBytes, peakMemoryBytes }) => ({
    object,
    transformMs,
    startMs,
    neededBytes,
    peakMemoryBytes
  }))
  const entry = signEntry({ ...content, rehearsed }, expires, [])
  await writeUpgradeFile(upgrade, entry, file.bundle(), file.bundleLength)
  return parseEntry(entry).hash
}

export const rehearseCommand = defineCommand<RehearseOptions>({
  name: 'rehearse',
  summary: 'run an upgrade on a copy of real state',
  description:
    'run an upgrade and its rollback on a copy of real state, compare data and responses, and measure time, disk space and memory',
  examples: {
    'rehearse v1.upgrade': 'test that a first version starts without any state',
    'rehearse v2.upgrade --state /var/lib/upstart-peer/data --parent v1.upgrade':
      "rehearse on a copy of a stopped peer's state",
    'rehearse v2.upgrade --state backup --parent v1.upgrade --record':
      'also record the measurements in the upgrade file',
    'rehearse v2.upgrade --state backup --parent v1.upgrade --requests requests.jsonl':
      'also replay the client requests that a peer captured with --record-requests'
  },
  answer: {
    ok: 'whether every service upgraded, and no error kept its stored data from being compared',
    objects:
      'for each service: times in ms, disk space and memory in bytes, `failure`, and the same fields for the `rollback`',
    recorded: 'new hash with `--record`, or null'
  },
  options: (command) =>
    command
      .argument('<upgrade>', 'upgrade file')
      .option(
        '--state <directory>',
        'a backup, the data directory of a stopped peer, or the state of one service, DATA/objects/OBJECT/ATTEMPT (default: none, for a first version)'
      )
      .option('--parent <file>', 'upgrade file of an earlier version (repeatable)', collect)
      .option(
        '--source <directory>',
        'compare the results of all observers before and after the upgrade, using the upgrade.ts in this directory'
      )
      .option(
        '--requests <file>',
        'replay the client requests from "upstart-peer --record-requests", and compare the responses before and after the upgrade'
      )
      .option(
        '--credentials <file>',
        'file of NAME=VALUE lines with the credentials that were removed from the recorded requests'
      )
      .option(
        '--accept <what>',
        'do not fail if this key prefix, table or file loses data, like "loses" in upgrade.ts, or if no rule of the form matches any entry (repeatable)',
        collect
      )
      .option('--record', 'write the measurements into the upgrade file')
      .option(
        '--work <directory>',
        'directory for the copies, ideally on the same kind of disk as the peers use (default: the temporary directory)'
      )
      .option(
        '--allow <what>',
        'allow the upgrade to access "network" or a path, if it asks for that (repeatable)',
        collect
      )
      .option('--sandbox <how>', 'bwrap, none, or auto (bwrap if the host has it)', 'auto'),
  run: (options, [upgrade], { terminal }) => rehearseUpgrade(upgrade!, options, terminal)
})
