/** Reads `NO_PROXY` as curl does. Entries with a port, with a leading "*." or with a range of addresses work too, as in Node. */
import { BlockList, isIP } from 'node:net'

const familyOf = (address: string): 'ipv4' | 'ipv6' => (isIP(address) === 6 ? 'ipv6' : 'ipv4')
const withoutBrackets = (host: string): string => host.replaceAll(/[[\]]/g, '')

/** @param entry an address, a CIDR block, or two addresses with a hyphen between them */
function coversAddress(entry: string, address: string): boolean {
  const [, first = '', bits, last = first] = /^([^/-]+)(?:\/(\d+)|-(.+))?$/.exec(entry) ?? []
  if (isIP(first) !== isIP(address) || isIP(last) !== isIP(address)) return false
  const family = familyOf(address)
  const list = new BlockList()
  try {
    if (bits === undefined) list.addRange(first, last, family)
    else list.addSubnet(first, Number(bits), family)
  } catch {
    // A prefix that is too long or a range that runs backwards contains no address.
    return false
  }
  return list.check(address, family)
}

function coversName(entry: string, name: string): boolean {
  const domain = entry.replace(/\.$/, '')
  if (domain.startsWith('*.')) return name.endsWith(domain.slice(1))
  return `.${name}`.endsWith(`.${domain.replace(/^\./, '')}`)
}

export function isProxyException({ protocol, hostname, port }: URL, list: string): boolean {
  const host = withoutBrackets(hostname).replace(/\.$/, '')
  const ownPort = port || (protocol === 'https:' ? '443' : '80')
  return (list.toLowerCase().match(/[^\s,]+/g) ?? []).some((entry) => {
    const [, named = entry, listedPort = ownPort] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? []
    if (listedPort !== ownPort) return false
    if (named === '*') return true
    return isIP(host) === 0 ? coversName(named, host) : coversAddress(withoutBrackets(named), host)
  })
}
