export { default } from '../../calls/echo1/object.ts'
