;; Adds a constant multiple of one buffer to another, in GF(256). kernel.ts has the assembled bytes.
(module
  (memory (export "memory") 8)
  ;; $table has the constant's products with the 16 low halves of a byte, and then those with the 16 high halves.
  ;; The input is [$from, $end). It must not be empty, and is processed in steps of 16 bytes.
  (func (export "addMultiple") (param $table i32) (param $from i32) (param $to i32) (param $end i32)
    (local $low v128) (local $high v128) (local $mask v128) (local $x v128)
    (local.set $low (v128.load (local.get $table)))
    (local.set $high (v128.load offset=16 (local.get $table)))
    (local.set $mask (i8x16.splat (i32.const 15)))
    (loop $next
      (local.set $x (v128.load (local.get $from)))
      (v128.store (local.get $to) (v128.xor (v128.load (local.get $to)) (v128.xor
        (i8x16.swizzle (local.get $low) (v128.and (local.get $x) (local.get $mask)))
        (i8x16.swizzle (local.get $high) (v128.and (i16x8.shr_u (local.get $x) (i32.const 4)) (local.get $mask))))))
      (local.set $to (i32.add (local.get $to) (i32.const 16)))
      (br_if $next (i32.lt_u (local.tee $from (i32.add (local.get $from) (i32.const 16))) (local.get $end))))))
