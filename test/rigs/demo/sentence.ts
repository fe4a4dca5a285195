import type { Seen } from '../../harness/audit.ts'

/** One line that says what a peer serves, and what it waits for. */
export function sentence({ member, object }: Pick<Seen, 'member' | 'object'>): string {
  if (object === undefined || object.version === 0) return `${member.name}  has no object yet`
  const { version, highest, lowest, serving, target, phase, reason } = object
  const simulated =
    highest > version ? ` and simulates v${highest}` : lowest < version ? ` and simulates v${lowest}` : ''
  const state = serving ? `serves v${version}${simulated}` : `v${version}, not serving`
  const moving = phase === 'idle' ? '' : `, upgrading to v${target}: ${phase}`
  return `${member.name}  ${state}${moving}${reason === '' ? '' : `, ${reason}`}`
}
