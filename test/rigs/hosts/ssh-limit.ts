/** Limits the ssh connections to a host with the rules of `ufw limit ssh`, to five in 30 seconds, and counts them. */
import { type Machine, shell } from './machine.ts'

export const MOST_AT_ONCE = 5

const NEW_CONNECTION = '--protocol tcp --dport 22 --match conntrack --ctstate NEW --match recent'
/** The kernel limits the rate of ICMP errors, so a refusal is a TCP reset. Otherwise, a client would repeat its packet. */
const RULES = [
  `${NEW_CONNECTION} --set`,
  `${NEW_CONNECTION} --update --seconds 30 --hitcount ${MOST_AT_ONCE + 1} --jump REJECT --reject-with tcp-reset`
]

/** The rules belong to the host's network namespace, so they last through a reboot. */
export async function limitSsh({ name }: Machine): Promise<void> {
  await shell(...RULES.map((rule) => `ip netns exec ${name} iptables --append INPUT ${rule}`))
}

/** Returns the counts since the last call. The firewall forgets those connections, as it does while a person reads a page. */
export async function takeSshCounts({ name }: Machine): Promise<{ attempts: number; refusals: number }> {
  const printed = await shell(
    `ip netns exec ${name} iptables --list INPUT --zero --verbose --exact --numeric`,
    `ip netns exec ${name} sh -c 'echo / > /proc/net/xt_recent/DEFAULT'`
  )
  const [attempts, refusals] = [...printed.matchAll(/^ *(\d+) /gm)].map(([, packets]) => Number(packets))
  return { attempts: attempts!, refusals: refusals! }
}
