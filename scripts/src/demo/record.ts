/** `scripts/record-demo`: runs the demo, and saves its display from the start of the roll-out as an animated SVG. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { animate, type Frame, mark } from './animation.ts'
import { Demonstration } from './demo.ts'
import { reportOf, reportText } from './report.ts'
import { draw, plain } from './view.ts'

const SIZE = { columns: 110, rows: 40 }
const FRAME_MS = 750
const BOUND_MS = 300_000

const [file = 'docs/pictures/demo.svg'] = process.argv.slice(2)
const directory = await mkdtemp(join(tmpdir(), 'upstart-demo-'))
const demonstration = new Demonstration({ directory, peers: 6, keys: 10_000, json: true, chaos: null })
const interrupted = new Promise<never>((_, reject) => {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
    process.on(signal, () => reject(new Error(`interrupted by ${signal}`)))
})

const frames: Frame[] = []
function capture(): void {
  const scene = demonstration.scene()
  if (scene.step >= scene.steps.indexOf('v2 under load'))
    frames.push({ atMs: scene.elapsedMs, text: draw(scene, SIZE, mark) })
}

const timer = setInterval(capture, FRAME_MS)
try {
  const findings = await Promise.race([demonstration.run(BOUND_MS), interrupted])
  capture()
  const report = reportOf(findings)
  console.log(reportText(findings, report, plain))
  if (!report.held) throw new Error(`the demo failed its checks, so ${file} was not written`)
  await writeFile(file, animate(frames, SIZE.columns))
  console.log(`wrote ${frames.length} frames to ${file}`)
} finally {
  clearInterval(timer)
  await demonstration.end()
  await rm(directory, { recursive: true, force: true })
}
