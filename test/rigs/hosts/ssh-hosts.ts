/**
 * Debian hosts that an operator reaches by ssh, and the operator's shell. Each host has an unprivileged user with sudo, whose login
 * prints a message. The operator's ssh configuration has a remote command for that user, as people have to attach to tmux.
 */
import { type ChildProcessByStdio, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, delimiter, dirname, join } from 'node:path'
import type { Readable } from 'node:stream'
import type { Image } from './image.ts'
import { Machine, shell } from './machine.ts'
import { BRIDGE } from './site.ts'
import { formatVerdict } from './verdict.ts'

const ROOT = join(import.meta.dirname, '../../..')
const USER = 'admin'

/** The pages show no output, and `upstart status` exits with 0 whatever it says. */
export const prints = (command: string, text: string): string =>
  `said=$(${command}) || { echo "$said"; exit 1; }; echo "$said"; grep -qF -e '${text}' <<<"$said"`

export const failsWith = (command: string, text: string): string => prints(`! ${command} 2>&1`, text)

/** `set -e` ignores a command that is negated with `!`, so this tests the result instead. */
export const lacks = (command: string, text: string): string =>
  `said=$(${command}); if grep -F '${text}' <<<"$said"; then exit 1; fi`

/** A peer publishes a change of its problems only at its next report, so the command is polled for a few minutes. */
export const eventually = (command: string, text: string): string[] => [
  `for _ in $(seq 90); do grep -qF '${text}' <<<"$(${command})" && break; sleep 2; done`,
  prints(command, text)
]

/** Runs a `deploy` without waiting for the roll-out. Exit code 6 says that the time is over. */
export const withoutWaiting = (command: string): string => `${command} --for 1s || test $? = 6`

/** Asks the running peer, because the installed release may be another one. */
export const runsRelease = (host: string, release: string): string =>
  prints(
    `ssh root@${host} upstart status --json | python3 -c 'import json, sys; print(json.load(sys.stdin)["release"])'`,
    release
  )

export class SshHosts {
  readonly machines: readonly Machine[]
  /** The operator's working directory. */
  readonly home: string
  readonly #directory: string
  readonly #say: (line: string) => void

  constructor(
    directory: string,
    names: readonly string[],
    image: Image,
    say: (line: string) => void,
    binds: readonly string[] = []
  ) {
    this.#directory = directory
    this.#say = say
    this.home = join(directory, 'shop')
    this.machines = names.map((name, at) => {
      const own = { name, address: `203.0.113.${at + 1}/24`, directory: join(directory, name) }
      return new Machine({ ...own, binds, layers: image.bare, network: BRIDGE, group: basename(directory) })
    })
  }

  async boot(): Promise<void> {
    this.#say(`${this.machines.length} hosts boot`)
    for (const machine of this.machines) await machine.boot()
    await this.#connect()
    await mkdir(this.home)
  }

  /** Removes the message of the unprivileged user's login, and the operator's remote command. */
  async simplifyLogins(): Promise<void> {
    await shell(`sed -i '/^Match user/,$d' ${this.#directory}/ssh/config`)
    for (const machine of this.machines) await machine.run(`rm ~${USER}/.bashrc`)
  }

  /** Installs Debian on a new disk, which gives the host new ssh host keys. */
  async reinstall(machine: Machine): Promise<void> {
    await machine.replaceDisk()
    await machine.run('rm /etc/ssh/ssh_host_*', 'ssh-keygen -A', 'systemctl restart ssh')
    await this.#addLogins(machine)
  }

  async logs(): Promise<string> {
    const texts = this.machines.map(async (one) => {
      const journal = await one.run('journalctl --no-pager --lines 20 --unit upstart-peer').catch(String)
      return `${one.name}:\n${journal}\n`
    })
    return (await Promise.all(texts)).join('')
  }

  /** Gives the hosts their names, and the operator a key for root and for the unprivileged user. */
  async #connect(): Promise<void> {
    const ssh = join(this.#directory, 'ssh')
    const bin = join(this.#directory, 'bin')
    await mkdir(ssh)
    await mkdir(bin)
    const names = this.machines.map(({ name, address }) => `${address} ${name}\n`).join('')
    await writeFile(join(ssh, 'hosts'), `127.0.0.1 localhost\n${names}`)
    const config = [
      `IdentityFile ${ssh}/key`,
      `UserKnownHostsFile ${ssh}/known`,
      'StrictHostKeyChecking accept-new',
      'LogLevel ERROR',
      // The default key exchange takes most of the CPU time of a connection.
      'KexAlgorithms curve25519-sha256',
      `Match user ${USER}`,
      'RequestTTY force',
      'RemoteCommand tmux attach'
    ]
    await writeFile(join(ssh, 'config'), `${config.join('\n')}\n`)
    await shell(`ssh-keygen -q -t ed25519 -N '' -f ${ssh}/key`, `mount --bind ${ssh}/hosts /etc/hosts`)
    // The configuration of whoever runs this stays out of it.
    for (const program of ['ssh', 'scp'])
      await writeFile(join(bin, program), `#!/bin/sh\nexec /usr/bin/${program} -F ${ssh}/config "$@"\n`, {
        mode: 0o755
      })
    for (const machine of this.machines) {
      await this.#addLogins(machine)
      await machine.run(`echo 'echo "This is a production host."' > ~${USER}/.bashrc`)
    }
  }

  async #addLogins(machine: Machine): Promise<void> {
    const ssh = join(this.#directory, 'ssh')
    await shell(
      `cp ${ssh}/hosts ${machine.disk}/etc/hosts`,
      `install -D -m 0600 ${ssh}/key.pub ${machine.disk}/root/.ssh/authorized_keys`
    )
    await machine.run(
      `useradd --create-home --shell /bin/bash --password '*' ${USER}`,
      `install -D -m 0644 ~root/.ssh/authorized_keys ~${USER}/.ssh/authorized_keys`,
      `echo '${USER} ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/${USER}`
    )
  }

  get #environment(): NodeJS.ProcessEnv {
    const path = [
      join(this.#directory, 'bin'),
      join(ROOT, 'node_modules/.bin'),
      dirname(process.execPath),
      process.env['PATH']
    ].join(delimiter)
    return {
      ...process.env,
      PATH: path,
      LC_ALL: 'C.UTF-8',
      no_proxy: '*',
      GIT_AUTHOR_NAME: USER,
      GIT_COMMITTER_NAME: USER,
      EMAIL: `${USER}@example.com`,
      // npm takes the locked packages from its cache, which building an archive outside of the namespaces has filled.
      npm_config_offline: 'true',
      ANSIBLE_SSH_EXECUTABLE: join(this.#directory, 'bin/ssh')
    }
  }

  /** Starts `upstart` in the operator's directory. The caller reads its output, and stops it. */
  startUpstart(args: readonly string[]): ChildProcessByStdio<null, Readable, null> {
    return spawn('upstart', args, { cwd: this.home, env: this.#environment, stdio: ['ignore', 'pipe', 'inherit'] })
  }

  /** Runs commands in the operator's shell. `upstart host` logs in as the unprivileged user. @throws Error at the first failure */
  async type(title: string, script: readonly string[]): Promise<void> {
    this.#say(`\n## ${title}`)
    const lines = script.map((line) => (line.includes('upstart host ') ? line.replaceAll('root@', `${USER}@`) : line))
    const child = spawn('bash', ['-e', '-o', 'pipefail', '-v', '-c', lines.join('\n')], {
      cwd: this.home,
      env: this.#environment,
      stdio: ['ignore', 'inherit', 'inherit']
    })
    const [code] = (await once(child, 'exit')) as [number | null]
    if (code !== 0) throw new Error(`${formatVerdict(false)}: the last command under "${title}" failed`)
  }
}
