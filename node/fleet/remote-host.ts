/**
 * A host with systemd that runs a peer, as seen over ssh (SPEC C64). Every method may be interrupted and called again. All state is on
 * the host itself, in the places that `scripts/deploy/install` and the Ansible role use.
 */
import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse } from 'yaml'
import type { Configuration } from '../config/settings.ts'
import { PACKAGE_DIRECTORY } from './package-directory.ts'
import { quoteWord, quoteWords, type Source, Ssh } from './ssh.ts'

const SETTINGS = '/etc/upstart-peer'
const CONFIGURATION = `${SETTINGS}/peer.yaml`
const ROOT_FILE = `${SETTINGS}/root.json`
const TICKET_FILE = `${SETTINGS}/peer.ticket`
const RELEASES = '/opt/upstart-peer'
export const INSTALLER = `${RELEASES}/install`
/** Created before a change that needs a restart and removed after the restart, so that an interruption cannot lose the restart. */
const RESTART_MARK = '/run/upstart-peer-needs-restart'
/** A backup on its way from one host to another. */
export const TRANSFER = '/var/backups/upstart-peer/transfer'
const AS_PEER = 'runuser -u upstart-peer --'
const PEER = `upstart-peer --config ${CONFIGURATION}`
/** The flags of tar that keep everything that a backup keeps. */
export const TAR_FLAGS = ['--xattrs', '--xattrs-include=*', '--acls', '--sparse']

/** Prints one line for each fact, because login scripts may print other lines. */
const INSPECT = `
fact() { printf 'upstart-fact %s %s\\n' "$1" "$(base64 | tr -d '\\n')"; }
file() { if [ -f "$2" ]; then fact "$1" <"$2"; fi; }
holds() { name=$1; shift; if "$@" 2>/dev/null; then echo yes | fact "$name"; fi; }
uname -m | fact machine
file boot /proc/sys/kernel/random/boot_id
holds systemd test -d /run/systemd/system
holds active systemctl is-active --quiet upstart-peer
holds enabled systemctl is-enabled --quiet upstart-peer
holds restart test -e ${RESTART_MARK}
file checksum ${RELEASES}/current/archive.sha256
file root ${ROOT_FILE}
if [ -e ${RELEASES}/current ] && [ -e /usr/local/bin/upstart-peer ]; then
  settings=$(${PEER} --print-config)
  printf '%s\\n' "$settings" | fact configuration
  setting() { printf '%s\\n' "$settings" | sed -n "s/^$1: \\(.*\\) # .*/\\1/p"; }
  data=$(setting data)
  holds store test -e "$data/peer.sqlite"
  file configured "$(setting ticket)"
  file delivered "$data/delivered.ticket"
  if [ -e "$data/peer.key" ]; then ${AS_PEER} ${PEER} --peer-id | fact peer; fi
fi`

/** The node of the archive needs libatomic, and the sandbox needs bubblewrap. */
const INSTALL_PACKAGES = `
lacks() { ! command -v bwrap >/dev/null || ! ldconfig -p | grep -q libatomic.so.1; }
if lacks && command -v apt-get >/dev/null; then
  apt-get update -qq >/dev/null 2>&1 || true
  DEBIAN_FRONTEND=noninteractive apt-get install -qq --yes bubblewrap libatomic1 >/dev/null 2>&1 || true
elif lacks && command -v dnf >/dev/null; then
  dnf install --quiet --assumeyes bubblewrap libatomic >/dev/null 2>&1 || true
fi
command -v bwrap >/dev/null || echo upstart-unconfined`

export interface HostState {
  /** What `uname -m` prints. */
  machine: string
  /** Tells whether two destinations lead to the same running system. */
  bootId: string | undefined
  hasSystemd: boolean
  isActive: boolean
  isEnabled: boolean
  needsRestart: boolean
  /** Whether a peer has ever started in the data directory. */
  hasStore: boolean
  /** The checksum of the installed archive, if it is known. */
  checksum: string | undefined
  root: string | undefined
  /** Undefined if no release is installed. */
  configuration: Configuration | undefined
  peer: string | undefined
  /** The configured ticket and the delivered ticket, as far as they exist. They are not verified. */
  tickets: string[]
  ticketFile: string
}

export class RemoteHost {
  readonly ssh: Ssh

  constructor(destination: string) {
    this.ssh = new Ssh(destination)
  }

  async inspect(): Promise<HostState> {
    const output = await this.ssh.run('reading its state', INSPECT)
    const lines = [...output.matchAll(/^upstart-fact (\w+) (\S*)$/gm)]
    const facts = new Map(lines.map(([, name, value]) => [name!, Buffer.from(value!, 'base64').toString().trim()]))
    const settings = facts.get('configuration')
    const configuration = settings === undefined ? undefined : (parse(settings) as Configuration)
    return {
      machine: facts.get('machine') ?? '',
      bootId: facts.get('boot'),
      hasSystemd: facts.has('systemd'),
      isActive: facts.has('active'),
      isEnabled: facts.has('enabled'),
      needsRestart: facts.has('restart'),
      hasStore: facts.has('store'),
      checksum: facts.get('checksum')?.split(' ')[0],
      root: facts.get('root'),
      configuration,
      peer: facts.get('peer') || undefined,
      tickets: ['configured', 'delivered'].flatMap((name) => facts.get(name) || []),
      ticketFile: configuration?.ticket ?? TICKET_FILE
    }
  }

  /** Replaces a file atomically. A connection that breaks ends the input early, so the size is checked first. */
  async writeFile(path: string, content: Uint8Array | string): Promise<void> {
    const [target, partial] = [quoteWord(path), quoteWord(`${path}.partial`)]
    const script = [
      `mkdir -p "$(dirname ${target})"`,
      `cat >${partial}`,
      `[ "$(wc -c <${partial})" -eq ${Buffer.byteLength(content)} ]`,
      `sync ${partial}`,
      `mv ${partial} ${target}`,
      `sync "$(dirname ${target})"`
    ]
    await this.ssh.run(`writing ${path}`, script.join('\n'), content)
  }

  /** Installs a release next to the running one. @returns what the release calls itself, and whether the host lacks the sandbox */
  async install(archive: string, checksum: string): Promise<{ release: string; isUnconfined: boolean }> {
    await this.writeFile(INSTALLER, await readFile(join(PACKAGE_DIRECTORY, 'scripts/deploy/install')))
    const line = `${checksum}  upstart-peer.tar.gz`
    const script = [
      `cd ${RELEASES}`,
      "trap 'rm -f upstart-peer.tar.gz' EXIT",
      'cat >upstart-peer.tar.gz',
      `echo '${line}' | sha256sum --check --quiet >&2`,
      INSTALL_PACKAGES,
      `touch ${RESTART_MARK}`,
      'sh install upstart-peer.tar.gz',
      `echo '${line}' >current/archive.sha256`
    ]
    const output = await this.ssh.run('installing the archive', script.join('\n'), createReadStream(archive))
    return { release: output.trim().split('\n').at(-1)!, isUnconfined: output.includes('upstart-unconfined') }
  }

  /** The key is generated on the host and never leaves it, except in a backup. @returns the id of the peer */
  async createKey(): Promise<string> {
    return (await this.ssh.run('creating the key of the peer', `${AS_PEER} ${PEER} --peer-id`))
      .trim()
      .split('\n')
      .at(-1)!
  }

  /** Writes flags of `upstart-peer` into its configuration file. @returns whether that changed the file */
  async configure(flags: readonly string[]): Promise<boolean> {
    const draft = `${SETTINGS}/new.yaml`
    const script = [
      `cp -p ${CONFIGURATION} ${draft}`,
      `${PEER} ${quoteWords(flags)} --write-config ${draft} >/dev/null || { rm ${draft}; exit 1; }`,
      `if cmp -s ${draft} ${CONFIGURATION}; then rm ${draft}; exit; fi`,
      `touch ${RESTART_MARK}`,
      `mv ${draft} ${CONFIGURATION}`,
      'echo upstart-changed'
    ]
    return (await this.ssh.run('configuring the peer', script.join('\n'))).includes('upstart-changed')
  }

  /** Starts the peer now and at every boot, and restarts it if its release or configuration has changed. Enables nightly backups. */
  async start(): Promise<void> {
    const script = [
      'systemctl enable --quiet upstart-peer',
      `if [ -e ${RESTART_MARK} ]; then action=restart; else action=start; fi`,
      'systemctl $action upstart-peer 2>/dev/null || { journalctl --unit upstart-peer --identifier upstart-peer --output cat --lines 3 >&2; exit 1; }',
      `rm -f ${RESTART_MARK}`
    ]
    await this.ssh.run('starting the peer', script.join('\n'))
  }

  async enableBackups(): Promise<void> {
    await this.ssh.run('enabling backups', 'systemctl enable --quiet --now upstart-peer-backup.timer')
  }

  /** Stops the peer and its backups, also for later boots. */
  async disable(): Promise<void> {
    const script = `for unit in upstart-peer-backup.timer upstart-peer.service; do
      [ ! -e "/etc/systemd/system/$unit" ] || systemctl disable --quiet --now "$unit"; done`
    await this.ssh.run('stopping the peer', script)
  }

  /** Lets a peer that has left the fleet take part again. @returns the reason if it does not, as for a peer that never left */
  async returnToFleet(data: string): Promise<string | undefined> {
    const script = `${quoteWords(['upstart', 'return', '--data', data])} 2>&1 >/dev/null || [ $? -eq 2 ]`
    return (await this.ssh.run('returning the peer to the fleet', script)).trim() || undefined
  }

  /** Backs up a stopped peer into the transfer directory. */
  async backUp(data: string): Promise<void> {
    const script = `rm -rf ${TRANSFER} ${TRANSFER}.partial\numask 077\n${AS_PEER} upstart backup ${TRANSFER} --data ${quoteWord(data)}`
    await this.ssh.run('backing up the peer', script)
  }

  /** Copies the configuration file of another host. */
  async copyConfiguration(from: RemoteHost): Promise<void> {
    const encoded = await from.ssh.run('reading the configuration', `echo; base64 <${CONFIGURATION} | tr -d '\\n'`)
    await this.writeFile(CONFIGURATION, Buffer.from(encoded.split('\n').at(-1)!, 'base64'))
  }

  readDirectory(path: string): Source {
    return this.ssh.stream(`reading ${path}`, `tar ${quoteWords(TAR_FLAGS)} -c -C ${quoteWord(path)} .`)
  }

  /** Unpacks a backup into the transfer directory. @returns the text of its backup.json */
  async receiveBackup(source: Source): Promise<string> {
    const script = [
      `rm -rf ${TRANSFER}`,
      `mkdir -m 700 ${TRANSFER}`,
      `tar ${quoteWords(TAR_FLAGS)} -x -p --no-same-owner --no-overwrite-dir -C ${TRANSFER}`,
      `printf 'upstart-about '; tr -d '\\n' <${TRANSFER}/backup.json`
    ]
    const receiving = this.ssh.run('receiving the backup', script.join('\n'), source.output)
    let isSourceStopped = false
    const stopSource = (): void => {
      // A source that has failed by itself is the cause of the receiver's failure, and is reported instead.
      isSourceStopped = !source.output.readableEnded
      source.stop()
    }
    const [sent, received] = await Promise.allSettled([source.ended, receiving.finally(stopSource)])
    if (sent.status === 'rejected' && !isSourceStopped) throw sent.reason
    if (received.status === 'rejected') throw received.reason
    return received.value.slice(received.value.indexOf('upstart-about ') + 'upstart-about '.length)
  }

  /** Restores the backup in the transfer directory with its configuration, if it has one. @returns what `upstart restore` prints */
  async restore(): Promise<string> {
    const saved = `${TRANSFER}/configuration/peer.yaml`
    const script = [
      `file=${CONFIGURATION}`,
      `if [ -e ${saved} ]; then file=${saved}; set -- --configuration ${SETTINGS}; fi`,
      `data=$(upstart-peer --config $file --print-config | sed -n 's/^data: \\(.*\\) # .*/\\1/p')`,
      `upstart restore ${TRANSFER} --data "$data" --owner upstart-peer --replace "$@"`,
      `rm -rf ${TRANSFER}`
    ]
    return (await this.ssh.run('restoring the backup', script.join('\n'))).trim()
  }

  /** A peer does not start without its key, so the old copy of a peer that has moved can never serve stale data. */
  async retireKey(data: string): Promise<void> {
    const key = quoteWord(`${data}/peer.key`)
    await this.ssh.run('retiring the old peer', `[ ! -e ${key} ] || mv ${key} ${key}.replaced\nsync ${quoteWord(data)}`)
  }
}
