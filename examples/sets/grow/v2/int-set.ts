/** This example reuses the IntSet of the main sets example. */
export { default } from '../../v1/int-set.ts'
