/**
 * Assigns each version a colour that all views share. page.css defines the colours for the light and dark themes.
 * They are all cool colours, because red and amber mean trouble.
 */
import { useEffect, useState } from 'preact/hooks'

const COLOURS = 8

const nameOf = (version: number): string => (version === 0 ? '--none' : `--v${((version - 1) % COLOURS) + 1}`)

/** Returns a version's colour as a CSS variable reference. */
export const colourOf = (version: number): string => `var(${nameOf(version)})`

/** Resolves a colour to its actual value, because a canvas does not understand CSS variables. */
export function painted(name: string | number): string {
  const variable = typeof name === 'number' ? nameOf(name) : name
  return getComputedStyle(document.documentElement).getPropertyValue(variable).trim()
}

/** Returns the current theme, and triggers a render when it changes so that canvases are repainted. */
export function useTheme(): string {
  const dark = matchMedia('(prefers-color-scheme: dark)')
  const [theme, setTheme] = useState(dark.matches ? 'dark' : 'light')
  useEffect(() => {
    const update = () => setTheme(dark.matches ? 'dark' : 'light')
    dark.addEventListener('change', update)
    return () => dark.removeEventListener('change', update)
  }, [])
  return theme
}

/** Returns the current width of an element in pixels. */
export function useWidth(element: { current: HTMLElement | null }): number {
  const [width, setWidth] = useState(0)
  useEffect(() => {
    const seen = new ResizeObserver(([entry]) => setWidth(Math.floor(entry?.contentRect.width ?? 0)))
    if (element.current !== null) seen.observe(element.current)
    return () => seen.disconnect()
  }, [])
  return width
}
