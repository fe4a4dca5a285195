/** Runs the steps of `scripts/deploy/replace.sh`, which look at what a host has, and copy its secrets to another host (SPEC C67). */
import { Facts, scriptOf } from './remote-host.ts'
import type { Ssh } from './ssh/ssh.ts'

type ProbeKind =
  'readable' | 'writable' | 'program' | 'checksum' | 'script' | 'processes' | 'size' | 'space' | 'native' | 'listeners'

export type Probe = readonly [kind: ProbeKind, value: string]

async function call(ssh: Ssh, step: string, words: readonly string[], input?: Uint8Array): Promise<Facts> {
  return new Facts(await ssh.run(step, scriptOf(words, 'secrets.sh', 'replace.sh'), input))
}

/** Returns the output of each probe, or undefined for one that has found nothing. */
export async function probe(ssh: Ssh, probes: readonly Probe[]): Promise<(string | undefined)[]> {
  if (probes.length === 0) return []
  const facts = await call(ssh, 'looking for what the services need', ['probe', ...probes.flat()])
  return probes.map((_, at) => facts.text(`at${at}`))
}

/** The file itself comes last, so that a host that has it also has what `upstart secrets` keeps next to it. */
export async function copySecrets(from: Ssh, to: Ssh, file: string): Promise<void> {
  const facts = await call(from, `reading ${file}`, ['read_secrets', file])
  for (const name of ['owner', 'previous', 'pending', 'current']) {
    const contents = facts.get(name)
    if (contents === undefined) continue
    const suffix = name === 'current' ? '' : `.${name}`
    await call(to, `writing ${file}${suffix}`, ['copy_secrets', file, suffix, String(contents.length)], contents)
  }
}
