/** The `upstart doctor` probes of updates that have not taken effect, and of programs that restart servers outside of a turn. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { errorMessage, unlessMissing } from '../../../src/error-codes.ts'
import { formatSome } from '../../../src/format.ts'
import { advise, type Remedy, upstart } from '../../../src/remedy.ts'
import { type Boot, findRebootNeed } from '../../base/os/reboot-need.ts'
import type { QueriedSystem } from '../../base/os/system-query.ts'
import { patchCommand } from '../../peer/status/remedies/peer-remedies.ts'
import { PatchFiles } from '../../platform/hosts/patching/patch-files.ts'
import { findReplacedFiles, PEER_UNIT } from '../../platform/hosts/patching/replaced-files.ts'
import { GRANTS_FILE, type Grant, listGrants, listUnknownKeys } from '../../platform/servers/root-agent/grants.ts'
import { UNIT_NAME } from '../../platform/servers/root-agent/requests.ts'
import { type Finding, good, poor } from './finding.ts'

export interface CheckedHost extends QueriedSystem {
  boot: Boot
  /** The id of the only user who may own the list of managed units. */
  owner: number
  isRoot: boolean
}

const ABOUT = 'updates'
const APT_FILE = '/etc/apt/apt.conf.d/99upstart'

/** The configuration of needrestart is a Perl program. This one runs it, and prints the units that it does not protect. */
const ASK_NEEDRESTART = `our %nrconf = (restart => 'i');
open my $file, '<', shift or die "$!\\n";
eval do { local $/; <$file> };
die $@ if $@;
exit if $nrconf{restart} eq 'l';
for my $unit (@ARGV) {
  my @choices = map { $nrconf{override_rc}{$_} } grep { $unit =~ /$_/ } keys %{$nrconf{override_rc}};
  next if grep { $unit =~ /$_/ } @{$nrconf{blacklist_rc}};
  print "$unit\\n" if @choices ? grep { $_ } @choices : !$nrconf{defno};
}`

/** Returns nothing unless the host has the peer's systemd unit. */
export function updateFindings(host: CheckedHost): Finding[] {
  if (!existsSync(join(host.root, 'etc/systemd/system', PEER_UNIT))) return []
  const checkUnits = (): Finding[] => {
    const grants = listGrants(host)
    return [
      ...checkKeys(grants),
      ...attempt('replaced libraries', () => checkLibraries(host, grants)),
      ...attempt('unattended-upgrades', () => checkUnattended(host, grants)),
      ...attempt('needrestart', () => checkNeedrestart(host, grants))
    ]
  }
  return [
    ...attempt('the packages', () => checkPackages(host)),
    ...attempt('the kernel', () => checkReboot(host)),
    ...attempt('the managed units', checkUnits)
  ]
}

function attempt(subject: string, check: () => Finding[]): Finding[] {
  try {
    return check()
  } catch (error) {
    const problem = `${subject} could not be checked: ${errorMessage(error)}`
    return [poor(ABOUT, problem, 'correct the cause, and try again as root')]
  }
}

/** The agent passes over a key that resembles none of its own, because that key may be a note. */
function checkKeys(grants: ReadonlyMap<string, Grant>): Finding[] {
  const ignored = [...grants].flatMap(([unit, grant]) => (UNIT_NAME.test(unit) ? listUnknownKeys(grant) : [unit]))
  if (ignored.length === 0) return []
  const keys = formatSome(ignored.map((key) => JSON.stringify(key)))
  const fix = 'write the name of each unit with ".service", and only the keys "packages" and "hookUser" in its entry'
  return [poor(ABOUT, `the agent ignores ${keys} in ${GRANTS_FILE}`, fix)]
}

function ask(host: CheckedHost, words: readonly [string, ...string[]]): string[] {
  const { output, failure } = host.query(words)
  if (failure !== undefined) throw new Error(failure)
  return output.split('\n').filter((line) => line !== '')
}

/** The advice keeps the settings of this host's timer. */
function advisePatch(root: string): Remedy {
  const timer = new PatchFiles(root).read('timer')
  const command = timer === undefined || timer instanceof Error ? upstart`host patch` : patchCommand([], timer)
  return advise('repair', 'patch the hosts from your own machine', command)
}

/** Any program may have left a package half installed, and no other package can then be upgraded. */
function checkPackages({ root }: CheckedHost): Finding[] {
  const stanzas = unlessMissing(() => readFileSync(join(root, 'var/lib/dpkg/status'), 'utf8'), '').split('\n\n')
  const unfinished = stanzas
    .filter((one) => /^Status: \S+ \S+ (half-|unpacked)/m.test(one))
    .flatMap((one) => /^Package: (\S+)/m.exec(one)?.[1] ?? [])
  if (unfinished.length === 0) return []
  return [
    poor(
      ABOUT,
      `dpkg has not finished installing ${formatSome(unfinished)}, which blocks other updates`,
      advisePatch(root)
    )
  ]
}

function checkReboot({ boot }: CheckedHost): Finding[] {
  const need = findRebootNeed(boot)
  const fix = advise('repair', 'reboot it from your own machine', upstart`host reboot HOST`)
  return need === undefined ? [] : [poor(ABOUT, `this host needs a reboot, because ${need}`, fix)]
}

function checkLibraries({ root, isRoot }: CheckedHost, grants: ReadonlyMap<string, Grant>): Finding[] {
  if (!isRoot) return []
  const stale = Object.entries(findReplacedFiles([...grants.keys(), PEER_UNIT], root))
  if (stale.length === 0) return [good(ABOUT, 'no service of the fleet uses a replaced library')]
  return stale.map(([unit, paths]) =>
    poor(ABOUT, `${unit} still uses the replaced ${formatSome(paths)}`, advisePatch(root))
  )
}

function checkUnattended(host: CheckedHost, grants: ReadonlyMap<string, Grant>): Finding[] {
  if (!existsSync(join(host.root, 'usr/bin/unattended-upgrade'))) return []
  const settings = ask(host, ['apt-config', 'dump']).map((line) => /^(\S+) "(.*)";$/.exec(line) ?? [])
  const valuesOf = (name: string): string[] =>
    settings.flatMap(([, key, value]) => (key?.toLowerCase() === name.toLowerCase() && value ? [value] : []))
  const [interval = '0'] = valuesOf('APT::Periodic::Unattended-Upgrade')
  if (interval === '0' || valuesOf('APT::Periodic::Enable')[0] === '0') return []
  const excluded = valuesOf('Unattended-Upgrade::Package-Blacklist::').map((pattern) => new RegExp(`^(?:${pattern})`))
  const held = ask(host, ['apt-mark', 'showhold'])
  const findings = [...grants].flatMap(([unit, { packages }]) => {
    const exposed = packages.filter((name) => !held.includes(name) && !excluded.some((one) => one.test(name)))
    const patterns = exposed.map((name) => `"${name.replaceAll(/[.+]/g, '[$&]')}$";`).join(' ')
    const text = `unattended-upgrades may update ${formatSome(exposed)}, and so restart ${unit} outside of a turn`
    const fix = `add this line to ${APT_FILE}: Unattended-Upgrade::Package-Blacklist { ${patterns} };`
    return exposed.length === 0 ? [] : [poor(ABOUT, text, fix)]
  })
  if (/^(1|true|yes|on|with|enable)$/i.test(valuesOf('Unattended-Upgrade::Automatic-Reboot')[0] ?? '')) {
    const fix = `add this line to ${APT_FILE}: Unattended-Upgrade::Automatic-Reboot "false";`
    findings.push(poor(ABOUT, 'unattended-upgrades may reboot this host outside of a turn', fix))
  }
  return findings
}

function checkNeedrestart(host: CheckedHost, grants: ReadonlyMap<string, Grant>): Finding[] {
  if (!existsSync(join(host.root, 'usr/sbin/needrestart'))) return []
  const configuration = join(host.root, 'etc/needrestart/needrestart.conf')
  const exposed = ask(host, ['perl', '-e', ASK_NEEDRESTART, configuration, ...grants.keys(), PEER_UNIT])
  const pattern = exposed.map((unit) => unit.replaceAll(/[^\w-]/g, '\\$&')).join('|')
  const fix = `add this line to /etc/needrestart/conf.d/upstart.conf: $nrconf{override_rc}{qr/^(${pattern})$/} = 0;`
  return exposed.length === 0
    ? []
    : [poor(ABOUT, `needrestart may restart ${exposed.join(', ')} outside of a turn`, fix)]
}
