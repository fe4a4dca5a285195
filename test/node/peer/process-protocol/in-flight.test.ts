import assert from 'node:assert/strict'
import { Deadlines } from '../../../../node/peer/process-protocol/in-flight.ts'

describe('node/peer/process-protocol/in-flight', () => {
  it("a deadline that has already passed expires without a warning from Node in the peer's log", async () => {
    const warnings: string[] = []
    const note = ({ name }: Error): void => void warnings.push(name)
    const call = { endsAt: performance.now() - 100 }
    process.on('warning', note)
    await new Promise((resolve) => new Deadlines(() => [call], resolve).watch(call.endsAt))
    process.off('warning', note)
    assert.ok(!warnings.includes('TimeoutNegativeWarning'))
  })
})
