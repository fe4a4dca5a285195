/** Limits the ssh connections to a host as `ufw limit ssh` does, to five in 30 seconds, and counts them. */
import { type Machine, shell } from './machine.ts'

export const MOST_AT_ONCE = 5

const RULES = `table inet firewall {
  counter attempts {}
  counter refusals {}
  chain input {
    type filter hook input priority 0
    tcp dport 22 tcp flags == syn counter name attempts limit rate over 10/minute burst ${MOST_AT_ONCE} packets counter name refusals reject with tcp reset
  }
}`

/** The rules belong to the host's network namespace, so they last through a reboot. */
export async function limitSsh({ name }: Machine): Promise<void> {
  await shell(`echo '${RULES}' | ip netns exec ${name} nft -f -`)
}

/** Returns the counts since the last call. */
export async function takeSshCounts({ name }: Machine): Promise<{ attempts: number; refusals: number }> {
  const take = async (counter: string): Promise<number> => {
    const printed = await shell(`ip netns exec ${name} nft reset counter inet firewall ${counter}`)
    return Number(/packets (\d+)/.exec(printed)![1])
  }
  return { attempts: await take('attempts'), refusals: await take('refusals') }
}
