import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { parse, parseAllDocuments } from 'yaml'
import { readConfiguration } from '../../node/peer/config/configuration-loader.ts'
import type { Configuration } from '../../node/peer/config/settings.ts'
import { RELEASED_PATHS } from '../../scripts/released-paths.ts'
import { parseDuration } from '../../src/schedule/duration.ts'
import { serverProgramSchema } from '../../src/upgrade/server-recipe.ts'
import { removeDirectory } from '../harness/removal.ts'

const DEPLOY = join(import.meta.dirname, '../../scripts/deploy')
const textOf = (name: string): string => readFileSync(join(DEPLOY, name), 'utf8')
const portOf = (address: string): number => Number(/(?:\/tcp\/|:)(\d+)$/.exec(address)?.[1])
/** The number of seconds that a daemon needs for a clean shutdown. */
const END_S = 5

/** Parses a configuration as the daemon does, so unknown names and values are rejected. */
async function configurationOf(args: string[], environment: NodeJS.ProcessEnv = {}): Promise<Configuration> {
  const request = await readConfiguration(args, environment)
  assert.ok('configuration' in request)
  return request.configuration
}

/** Returns the unit's directives. A directive may occur several times. */
function directives(unit: string): Map<string, string[]> {
  const lines = [...unit.matchAll(/^([A-Z]\w+)=(.*)$/gm)]
  const grouped = Map.groupBy(lines, ([, name]) => name!)
  return new Map([...grouped].map(([name, found]) => [name, found.map(([, , value]) => value!)]))
}

describe('the deployment files', () => {
  let directory: string
  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'deploy-'))
  })
  after(() => removeDirectory(directory))

  const fromText = async (yaml: string): Promise<Configuration> => {
    const path = join(directory, 'peer.yaml')
    writeFileSync(path, yaml)
    return await configurationOf(['--config', path])
  }

  describe('the systemd unit', () => {
    const unit = directives(textOf('upstart-peer.service'))
    const only = (name: string): string => {
      assert.equal(unit.get(name)?.length, 1, name)
      return unit.get(name)![0]!
    }

    it('starts with the accompanying configuration, whose directory systemd creates', async () => {
      const { data } = await fromText(textOf('peer.yaml'))
      assert.equal(dirname(data), `/var/lib/${only('StateDirectory')}`)
      assert.equal(only('ExecStart'), '/usr/local/bin/upstart-peer --config /etc/upstart-peer/peer.yaml')
      assert.ok(textOf('peer.yaml').startsWith('# /etc/upstart-peer/peer.yaml'))
      assert.ok(Number.parseInt(only('TimeoutStopSec'), 10) > END_S)
    })

    it('restarts the peer until it runs, unless its configuration is wrong', () => {
      assert.equal(only('StartLimitIntervalSec'), '0')
      assert.equal(only('Restart'), 'on-failure')
      assert.ok(Number.parseInt(only('RestartSec'), 10) >= 5)
      assert.equal(only('RestartPreventExitStatus'), '2 3')
    })

    it('has no setting that denies bubblewrap its namespaces or /proc, or denies V8 executable memory', () => {
      const hindering = [
        'RestrictNamespaces',
        'ProtectKernelTunables',
        'ProtectKernelLogs',
        'ProtectProc',
        'ProtectHostname',
        'RestrictSUIDSGID',
        'ProcSubset'
      ]
      for (const name of [...hindering, 'MemoryDenyWriteExecute']) assert.ok(!unit.has(name), name)
      assert.ok(only('SystemCallFilter').split(' ').includes('@mount'))
    })

    it('keeps the other services running when the kernel kills one process for lack of memory', () => {
      assert.equal(only('OOMPolicy'), 'continue')
    })

    it('permits the system calls without which some databases do not start', () => {
      for (const call of ['mincore', 'seccomp', 'sethostname'])
        assert.ok(only('SystemCallFilter').split(' ').includes(call), call)
      assert.equal(only('SystemCallErrorNumber'), 'ENOSYS', 'programs fall back to older calls on this error')
    })

    it('holds the listeners, and binds privileged ports with a program that the package has', () => {
      assert.equal(only('Environment'), `FDSTORE=${only('FileDescriptorStoreMax')}`)
      assert.ok(/\/dist\/node\/(\S+)\.js /.exec(only('ExecStartPre'))![1]! in RELEASED_PATHS)
    })

    it("the program that runs as root loads no package from the peer's home directory", () => {
      const [, ...flags] = only('ExecStartPre').split(' ').slice(0, -2)
      mkdirSync(join(directory, '.node_modules'))
      writeFileSync(join(directory, '.node_modules/missing-package.js'), '')
      const isLoaded = (...args: string[]): boolean =>
        spawnSync(process.execPath, [...args, '-e', 'require("missing-package")'], { env: { HOME: directory } })
          .status === 0
      assert.deepEqual([isLoaded(), isLoaded(...flags)], [true, false])
    })

    it('the program that runs as root obeys no configuration that another user can change', () => {
      const path = join(directory, 'open.yaml')
      writeFileSync(path, 'data: data\nroot: root.json\ngateway: [Cart@1=127.0.0.1:80]\nadopt: [Cart]\n')
      chmodSync(path, 0o666)
      const program = join(DEPLOY, '../../node/peer/gateway/privileged-ports.ts')
      const { status, stderr } = spawnSync(process.execPath, [program, path], { encoding: 'utf8' })
      assert.equal(status, 1)
      assert.match(stderr, /a user other than root can change/)
    })

    it('is accepted by systemd', function () {
      if (spawnSync('systemd-analyze', ['--version']).status !== 0) return this.skip() // lacks: systemd-analyze
      // systemd checks that the program exists.
      const path = join(directory, 'upstart-peer.service')
      writeFileSync(path, textOf('upstart-peer.service').replace('/usr/local/bin/upstart-peer', '/bin/true'))
      const { status, stderr } = spawnSync('systemd-analyze', ['verify', '--man=no', path], { encoding: 'utf8' })
      assert.deepEqual([status, stderr], [0, ''])
    })
  })

  describe('the image', () => {
    const text = textOf('Dockerfile').replaceAll('\\\n', ' ')
    const argument = (name: string): string => new RegExp(`^${name} (.+)$`, 'm').exec(text)![1]!.trim()

    it('contains a configuration with the listen addresses and the data directory', async () => {
      const [, target] = /\/scripts\/deploy\/peer\.yaml" .*--write-config +(\S+)/.exec(text)!
      // No other variable may be set, because it would override a configuration file that a user mounts there.
      assert.equal(argument('ENV'), `UPSTART_PEER_CONFIG=${target}`)
      const { data, listen, http } = await fromText(textOf('peer.yaml'))
      assert.equal(dirname(data), argument('VOLUME'))
      assert.equal(String(portOf(listen![0]!)), argument('EXPOSE'))
      assert.ok(argument('HEALTHCHECK').includes(`http://${http}/healthz`))
      assert.equal(argument('USER'), 'node')
      assert.deepEqual(JSON.parse(argument('ENTRYPOINT')), ['tini', '--', 'upstart-peer'])
    })

    it('is built only from the package', () => {
      const { name } = JSON.parse(readFileSync(join(DEPLOY, '../../package.json'), 'utf8')) as { name: string }
      const seen = [...textOf('Dockerfile.dockerignore').matchAll(/^!(.+)$/gm)].map(([, pattern]) => pattern!)
      assert.deepEqual(seen, [`${name}-*.tgz`])
      assert.ok(argument('COPY').startsWith(`${seen[0]} `))
    })
  })

  describe('on Kubernetes', () => {
    const documents = parseAllDocuments(textOf('kubernetes.yaml')).map((one) => one.toJS() as any)
    const ofKind = (kind: string) => documents.find((one) => one.kind === kind)
    const set = ofKind('StatefulSet')
    const pod = set.spec.template.spec
    const [peer] = pod.containers

    it('the peer accepts its configuration, and stores its data in a dedicated directory on the volume', async () => {
      const { data, root, listen, http } = await fromText(ofKind('ConfigMap').data['peer.yaml'])
      const mounts = Object.fromEntries(peer.volumeMounts.map((one: any) => [one.mountPath, one.name]))
      assert.equal(mounts[dirname(data)], set.spec.volumeClaimTemplates[0].metadata.name)
      assert.equal(mounts[dirname(root)], 'configuration')
      assert.equal(mounts[dirname(peer.args[1])], 'configuration')
      assert.equal(pod.securityContext.fsGroupChangePolicy, 'OnRootMismatch')
      const ports = new Map(peer.ports.map((one: any) => [one.name, one.containerPort]))
      assert.deepEqual(
        [...ports],
        [
          ['peer', portOf(listen![0]!)],
          ['http', portOf(http)]
        ]
      )
      assert.deepEqual(
        ofKind('Service').spec.ports.map((one: any) => [one.name, one.port]),
        [...ports]
      )
      for (const probe of ['startupProbe', 'livenessProbe', 'readinessProbe'])
        assert.ok(ports.has(peer[probe].httpGet.port))
    })

    it('a pod can join through pods that are not ready, because all pods start at once and have names early', () => {
      assert.equal(peer.readinessProbe.httpGet.path, '/readyz')
      assert.equal(set.spec.podManagementPolicy, 'Parallel')
      assert.equal(ofKind('Service').spec.publishNotReadyAddresses, true)
    })

    it('no probe kills a member that lacks a quorum, and a server has time to stop', () => {
      assert.deepEqual([peer.startupProbe.httpGet.path, peer.livenessProbe.httpGet.path], ['/healthz', '/healthz'])
      const { stop } = serverProgramSchema.parse({ command: 'server', ready: 'true' })
      assert.ok(pod.terminationGracePeriodSeconds > parseDuration(stop.within)! / 1000 + END_S)
    })

    it('all selectors match the same pods, and the pods have time to stop', () => {
      const { labels } = set.spec.template.metadata
      const selectors = [
        set.spec.selector.matchLabels,
        ofKind('Service').spec.selector,
        ofKind('PodDisruptionBudget').spec.selector.matchLabels,
        ofKind('NetworkPolicy').spec.podSelector.matchLabels
      ]
      for (const selector of selectors) assert.deepEqual(selector, labels)
      assert.equal(set.spec.serviceName, ofKind('Service').metadata.name)
      assert.ok(pod.terminationGracePeriodSeconds > END_S)
      assert.ok(!JSON.stringify(parse(ofKind('ConfigMap').data['peer.yaml'])).includes('127.0.0.1'))
    })
  })
})
