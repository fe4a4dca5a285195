/**
 * The pods of scripts/deploy/kubernetes.yaml without a cluster: `podman kube play` runs pods, so this does what a StatefulSet,
 * a headless Service and the probes do around them.
 */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseAllDocuments, stringify } from 'yaml'
import type { Member } from '../../harness/audit.ts'
import { shell } from './machine.ts'
import { GROUP, idIn, PORT, type Site, type SiteInit } from './site.ts'

const MANIFEST = join(import.meta.dirname, '../../../scripts/deploy/kubernetes.yaml')
const NETWORK = 'pods'
const LOOK_MS = 200
const READY_MS = 120_000

interface Pod extends Member {
  /** It gets another one whenever it is made again. */
  addresses: string[]
}

export class Pods implements Site {
  readonly #init: SiteInit
  readonly #pods: Pod[] = []
  #addresses = 1

  constructor(init: SiteInit) {
    this.#init = init
  }

  async start(): Promise<Member[]> {
    await shell(`podman network create --subnet 10.9.0.0/24 ${NETWORK}`)
    for (let at = 0; at < this.#init.peers; at++) this.#pods.push(await this.#play(at))
    return this.#pods
  }

  /** As a new image or another node has it done: the pod goes, its volume stays. */
  async restart(at: number): Promise<void> {
    await shell(`podman kube down ${this.#file(at)}`)
    this.#pods[at]!.addresses = (await this.#play(at)).addresses
  }

  async logs(): Promise<string> {
    const names = this.#pods.map(({ name }) => name)
    return await shell(...names.map((name) => `echo ${name}:; podman logs --tail 20 ${name}-peer 2>&1 || true`))
  }

  async #play(at: number): Promise<Pod> {
    this.#addresses += 1
    const ip = `10.9.0.${this.#addresses}`
    const [first] = this.#pods
    const { name, text } = await podOf(at, this.#init.root, first ?? null, this.#pods[at] === undefined)
    await writeFile(this.#file(at), text)
    const command = `podman kube play --network ${NETWORK} --ip ${ip} ${this.#file(at)}`
    this.#init.say(`$ ${command}`)
    await shell(command)
    await ready(`http://${ip}:7070/readyz`)
    const args = '--config /etc/upstart-peer/peer.yaml --peer-id'
    const peer = idIn(await shell(`podman exec ${name}-peer upstart-peer ${args}`))
    return { name, group: GROUP, peer, addresses: [`/ip4/${ip}/tcp/${PORT}/p2p/${peer}`] }
  }

  #file(at: number): string {
    return join(this.#init.directory, `pod-${at}.yaml`)
  }
}

/** One pod of the set with its configuration and, if it is new, its claim, which podman makes but once. The first pod's name is resolved for it. */
async function podOf(
  at: number,
  root: string,
  first: Pod | null,
  isNew: boolean
): Promise<{ name: string; text: string }> {
  const documents = parseAllDocuments(await readFile(MANIFEST, 'utf8')).map((one) => one.toJS() as any)
  const { metadata, spec } = documents.find(({ kind }) => kind === 'StatefulSet')
  const configuration = documents.find(({ kind }) => kind === 'ConfigMap')
  const name = `${metadata.name}-${at}`
  const firstName = `${metadata.name}-0.${spec.serviceName}`
  configuration.data['root.json'] = await readFile(root, 'utf8')
  if (first !== null) {
    const address = `/dns4/${firstName}/tcp/${PORT}/p2p/${first.peer}`
    configuration.data['peer.yaml'] = configuration.data['peer.yaml'].replace(
      'bootstrap: []',
      `bootstrap: [${address}]`
    )
  }
  const claims = spec.volumeClaimTemplates.map((one: any) => ({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name: `${one.metadata.name}-${name}` },
    spec: one.spec
  }))
  const { template } = spec
  const [container] = template.spec.containers
  // The cluster's own programs probe; podman would run curl in the container.
  for (const probe of ['startupProbe', 'livenessProbe', 'readinessProbe']) delete container[probe]
  // Podman would publish them on the machine, each pod the same.
  delete container.ports
  container.image = `localhost/${container.image}:latest`
  container.imagePullPolicy = 'Never'
  const volumes = template.spec.volumes.map((one: any) =>
    one.projected === undefined ? one : { name: one.name, configMap: { name: configuration.metadata.name } }
  )
  for (const [index, { metadata: claim }] of spec.volumeClaimTemplates.entries())
    volumes.push({ name: claim.name, persistentVolumeClaim: { claimName: claims[index].metadata.name } })
  const hostAliases = first === null ? [] : [{ ip: first.addresses[0]!.split('/')[2], hostnames: [firstName] }]
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: template.metadata.labels },
    spec: { ...template.spec, volumes, hostAliases }
  }
  return { name, text: [configuration, ...(isNew ? claims : []), pod].map((one) => stringify(one)).join('---\n') }
}

/** As a readiness probe waits. */
async function ready(url: string): Promise<void> {
  const bound = performance.now() + READY_MS
  for (let answer = 'nothing'; ; await delay(LOOK_MS)) {
    try {
      const response = await fetch(url)
      if (response.ok) return
      answer = `${response.status} ${await response.text()}`
    } catch (error) {
      answer = String((error as Error).cause ?? error)
    }
    if (performance.now() > bound) throw new Error(`${url} is not ready: ${answer}`)
  }
}
