/** The real host, as the steps of a patch use it. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { parseEnv } from 'node:util'
import { unlessMissing } from '../../../../src/error-codes.ts'
import { ENVIRONMENT, HOST, runWith } from '../../servers/root-agent/system.ts'
import type { PatchedSystem } from './apt-updates.ts'

export const LOCK_WAIT_MS = 600_000
const PROXY = /^(https?|ftp|all|no)_proxy$/i

/** A systemd unit does not inherit the variables of a login, so the file from which a login gets them is read too. */
export function findProxies(variables = process.env, file = '/etc/environment'): Record<string, string> {
  const all = { ...parseEnv(unlessMissing(() => readFileSync(file, 'utf8'), '')), ...variables }
  return Object.fromEntries(Object.entries(all).filter(([name]) => PROXY.test(name))) as Record<string, string>
}

export function openLocalSystem(init: Pick<PatchedSystem, 'lockWaitMs' | 'onLocked'>): PatchedSystem {
  const env = { ...ENVIRONMENT, ...findProxies() }
  return {
    ...HOST,
    ...init,
    run: runWith(env),
    perform([program, ...args]) {
      const { status, error } = spawnSync(program!, args, { cwd: '/', env, stdio: ['ignore', 2, 2] })
      if (error !== undefined) throw error
      return status === 0
    }
  }
}

export const describeLockWait = (holder: string): string => `waits for ${holder}, which holds the lock of apt`
