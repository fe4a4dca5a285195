/**
 * Creates the fixtures of a host whose first patch has succeeded, and whose second patch has failed. The release's own code patches
 * an `AptHost`, and its peer judges the results. Everything is stored in the directory `patch`:
 *
 * - `peer` is the data directory, with the peer's verdict. Only this verdict says when the successful patch began.
 * - `var/lib/upstart-patch` has root's record of the failed patch, which could not update `library` from version 2 to version 3.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import assert from 'node:assert/strict'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type * as PatchSteps from '../../../node/platform/hosts/patching/patch-steps.ts'
import { type Daemon, Daemons } from '../../../test/harness/daemons.ts'
import { AptHost } from '../../../test/node/platform/hosts/patching/apt-host.ts'
import { createOpenFleet, type Place, removeCaches, startPeer, until, upstart } from './programs.ts'
import { UNSHARE } from './unit.ts'

export const PATCH_FILES = 'var/lib/upstart-patch'

/** Starts the peer with the host's /var/lib, so that it reads that host's record instead of this machine's. */
export async function startPatchedPeer(daemons: Daemons, place: Place, host: AptHost): Promise<Daemon> {
  const inside = [...UNSHARE, 'sh', '-ec', 'mount -n --bind "$0" /var/lib; exec "$@"', join(host.root, 'var/lib')]
  const flags = ['--root', 'root.json', '--report-interval', '500ms']
  const peer = await startPeer(daemons, { ...place, inside }, 'peer', ...flags)
  place.environment['UPSTART_PEER'] = peer.addresses[0]!
  return peer
}

/** Installs the host's updates with the steps of a release. */
export async function patchWith({ survey, patch }: typeof PatchSteps, system: AptHost): Promise<void> {
  const boot = { root: system.root, kernel: '6.1.0-9-amd64', at: Date.now() }
  const host = { system, boot, owned: [] } as unknown as PatchSteps.PatchedHost
  await survey(host, true)
  await patch(host, { mayReboot: false, isResumed: false, isInTurn: false, isUnattended: false }, () => undefined)
}

export async function storePatch(parent: Place): Promise<void> {
  const place = await createOpenFleet(parent, 'patch')
  const steps = await import(join(place.release, 'dist/node/platform/hosts/patching/patch-steps.js'))
  const host = new AptHost()
  const daemons = new Daemons(place.directory, 'root.json')
  const reaches = (state: string) =>
    until(`the patch has ${state}`, async () => (await upstart(place, 'status')).peers[0].patch?.last?.state === state)
  try {
    host.install('library')
    host.publish('library', '2')
    await patchWith(steps, host)
    await startPatchedPeer(daemons, place, host)
    await reaches('patched')
    host.publish('library', '3', '', { 'DEBIAN/preinst': '#!/bin/sh\nexit 1\n' })
    await assert.rejects(patchWith(steps, host), /could not install library/)
    await reaches('failed')
    await until('the failure is a problem', async () =>
      (await upstart(place, 'status')).fleetProblems.some(({ kind }: any) => kind === 'patch-failed')
    )
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify({ status: await upstart(place, 'status') }))
    cpSync(join(host.root, PATCH_FILES), join(place.directory, PATCH_FILES), { recursive: true })
  } finally {
    await daemons.end('SIGTERM')
    host.remove()
  }
  removeCaches(join(place.directory, 'peer'))
}
