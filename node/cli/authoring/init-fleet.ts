/**
 * Inspects the fleet before `upstart init` adds a service to it. This covers the fleet's existing versions
 * and the peer installed on this host.
 */

import { existsSync } from 'node:fs'
import { attempt, Refusal, toRefusal } from '../../../src/errors.ts'
import { formatCommand, upstart } from '../../../src/remedy.ts'
import { quoted } from '../../../src/shell-words.ts'
import type { HostSetup } from '../../authoring/scaffold/running-service.ts'
import { type InstalledPeer, readInstalledPeer } from '../../platform/hosts/installed-peer.ts'
import { canConnect, fetchStatus } from '../connection.ts'
import { findConfigurationFile } from '../host-defaults.ts'
import { type History, type HistoryOptions, historyOfFiles, historyOfFleet, type InitRun } from './init-history.ts'

/** Returns the peer that `scripts/deploy/install` has set up on this host, or undefined if there is none or it has no root yet. */
export function findInstalledPeer(): InstalledPeer | undefined {
  const file = findConfigurationFile()
  const installed = file === undefined ? undefined : attempt(() => readInstalledPeer(file))
  return installed === undefined || installed instanceof Refusal || !existsSync(installed.root) ? undefined : installed
}

/**
 * Finds the existing versions of the fleet. The result has no paths if the service becomes version 1, or if `deploy` will fetch them.
 * @param again how to repeat the command if the fleet cannot be queried now
 */
export async function findHistory(
  run: InitRun<HistoryOptions & { contextFile?: string }>,
  upgrades: string,
  again = 'with --running or --parent'
): Promise<History> {
  const { connect, options } = run
  const { root, parent, running, contextFile } = options
  if (running === true) return await historyOfFleet(run, upgrades)
  if (parent !== undefined) return await historyOfFiles(run, parent)
  const none: History = { paths: [], rivals: [], status: undefined, notes: [] }
  const advice = `If the fleet already has a version, delete the generated files and run this command again ${again}`
  const unknown = (why: string): History => ({ ...none, notes: [`${why}. ${advice}`] })
  if (!canConnect(options))
    return root === undefined && findInstalledPeer() === undefined
      ? none
      : unknown('the fleet was not queried, because no peer was specified')
  const status = await fetchStatus(connect, options).catch(toRefusal)
  if (status instanceof Refusal) return unknown(`the fleet could not be queried (${status.problem})`)
  if (contextFile !== undefined) return { ...none, status }
  return status.log.length === 0 ? none : await historyOfFleet(run, upgrades)
}

/**
 * Returns the commands that configure the local peer before the version is injected (`peer`), and the commands that hand over
 * the data afterwards (`adopt`).
 */
export function listHostCommands(setup: HostSetup, installed: InstalledPeer | undefined) {
  const flagsOf = (settings: Record<string, readonly string[]>): string[] =>
    Object.entries(settings).flatMap(([flag, values]) => values.map((value) => `--${flag} ${quoted(value)}`))
  const { label, allow, adopt, proxy } = setup.settings
  const adoptAt = (data: string): string[] =>
    setup.adopt === undefined ? [] : [formatCommand(upstart`adopt ${setup.name} --data ${data} ${setup.adopt}`)]
  if (!setup.isServer && [label, allow, adopt, proxy].flat().length === 0) return { peer: [], adopt: [] }
  if (installed === undefined) {
    const flags = [...(setup.isServer ? ['--group GROUP'] : []), ...flagsOf({ label, allow, adopt, proxy })]
    return { peer: [`upstart-peer --data PEER --root root.json ${flags.join(' ')}`], adopt: adoptAt('PEER') }
  }
  const { file, values, data } = installed
  const labels = Object.entries(values['labels'] ?? {}).map((pair) => pair.join('='))
  // A flag replaces the entire list in the configuration file, so the existing values have to be repeated.
  const merged = (before: unknown, added: readonly string[]): string[] =>
    added.length === 0 ? [] : [...new Set([...(Array.isArray(before) ? before.map(String) : []), ...added])]
  const flags = flagsOf({
    label: merged(labels, label),
    allow: merged(values['allow'], allow),
    adopt: merged(values['adopt'], adopt),
    proxy: merged(values['proxy'], proxy)
  })
  const configure = ['upstart-peer --config', quoted(file), ...flags, '--write-config', quoted(file)].join(' ')
  return { peer: [configure, 'systemctl restart upstart-peer'], adopt: adoptAt(data) }
}
