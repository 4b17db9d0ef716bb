//// The constants of remora/codec, for codec_trials.erl.

import remora/codec

pub fn string() {
  codec.string
}

pub fn int() {
  codec.int
}

pub fn float() {
  codec.float
}

pub fn bool() {
  codec.bool
}

pub fn bit_array() {
  codec.bit_array
}
