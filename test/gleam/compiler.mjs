// compiler.mjs: wraps Gleam's compiler in a function that takes modules [{ name, text }], and returns
// { files: [[name, Erlang]], warnings } or { error }. It writes below the directory `out`.
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'

const toml = 'name = "remora"\nversion = "1.0.0"\n'
const dependencies = '[dependencies]\n' + ['stdlib', 'erlang', 'otp'].map((name) => `gleam_${name} = ">= 0.1.0"\n`).join('')

export function program(gleam, out, libraries) {
  const cwd = path.join(out, 'package')
  const made = path.join(cwd, 'out/_gleam_artefacts')
  return (sources) => {
    fs.rmSync(cwd, { recursive: true, force: true })
    for (const { name, text } of sources) {
      const file = path.join(cwd, `src/${name}.gleam`)
      fs.mkdirSync(path.dirname(file), { recursive: true })
      fs.writeFileSync(file, text)
    }
    fs.writeFileSync(path.join(cwd, 'gleam.toml'), toml + dependencies)
    const words = 'compile-package --target erlang --no-beam --package . --out out --lib'.split(' ').concat(libraries)
    const { status, stderr, error } = spawnSync(gleam, words, { cwd, encoding: 'utf8' })
    if (status !== 0) return { error: error?.message ?? stderr }
    const names = fs.readdirSync(made).filter((name) => name.endsWith('.erl'))
    return { files: names.map((name) => [name, fs.readFileSync(path.join(made, name))]), warnings: stderr }
  }
}
