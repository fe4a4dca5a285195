/** The checkout whose peers and commands an episode runs. The operator and the laws always come from this checkout. */
import { PACKAGE_DIRECTORY } from '../../../node/base/startup/package.ts'
import { findInCheckout } from '../checkout-paths.ts'

export const CHECKOUT_VARIABLE = 'CHAOS_CHECKOUT'
export const CHECKOUT = process.env[CHECKOUT_VARIABLE] ?? PACKAGE_DIRECTORY

export const importFromCheckout = <Module>(path: string): Promise<Module> => import(findInCheckout(CHECKOUT, path))
