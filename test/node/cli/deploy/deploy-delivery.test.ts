/** What `deploy` says at the end of a dry run. */
import assert from 'node:assert/strict'
import { Delivery, type DeliveryInit, type DeployOptions } from '../../../../node/cli/deploy/deploy-delivery.ts'
import type { Steps } from '../../../../node/cli/fleet/steps.ts'

describe('the last line of a dry run', () => {
  const lastLine = (isTemporary: boolean): string =>
    new Delivery({} as Steps<DeployOptions>, { file: 'v2.upgrade', isTemporary } as DeliveryInit).answerDryRun({
      lines: []
    }).text

  it('does not say that nothing was written if the build of a service file may have run', () => {
    assert.match(lastLine(false), /nothing was written, signed or injected$/)
    assert.match(lastLine(true), /nothing was signed or injected$/)
  })
})
