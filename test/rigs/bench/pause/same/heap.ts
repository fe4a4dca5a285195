export { default } from '../v1/heap.ts'
