;; Computes up to four outputs from up to twelve inputs, in GF(256). Each input is loaded once, and each output is
;; stored once. kernel.ts has the assembled bytes, and fills the memory:
;;
;;        0  for each input, four tables of 32 bytes: one for its coefficient in each output
;;     2032  16 bytes with the value 15, because V8 would compute a constant again in every step
;;     2048  the four outputs, 32832 bytes apart
;;   133376  the inputs, 32832 bytes apart
;;
;; A table has the coefficient's products with the 16 low halves of a byte, and then those with the 16 high halves. A
;; swizzle looks up 16 halves at once. Its relaxed form is faster, and gives the same result for indexes below 16.
(module
  (memory (export "memory") 9)
  ;; No argument may be zero. $bytes is rounded up to a multiple of 16.
  (func (export "run") (param $inputs i32) (param $outputs i32) (param $bytes i32)
    (local $at i32) (local $input i32) (local $table i32) (local $tablesEnd i32)
    (local $mask v128) (local $low v128) (local $high v128)
    (local $sum0 v128) (local $sum1 v128) (local $sum2 v128) (local $sum3 v128)
    (local.set $mask (v128.load (i32.const 2032)))
    (local.set $tablesEnd (i32.mul (local.get $inputs) (i32.const 128)))
    (loop $nextStep
      (local.set $sum0 (local.tee $sum1 (local.tee $sum2 (local.tee $sum3 (v128.const i64x2 0 0)))))
      (local.set $input (local.get $at))
      (local.set $table (i32.const 0))
      (loop $nextInput
        (local.set $low (v128.load offset=133376 (local.get $input)))
        (local.set $high (v128.and (i16x8.shr_u (local.get $low) (i32.const 4)) (local.get $mask)))
        (local.set $low (v128.and (local.get $low) (local.get $mask)))
        (block $done
          (local.set $sum0 (v128.xor (local.get $sum0) (v128.xor
            (i8x16.relaxed_swizzle (v128.load offset=0 (local.get $table)) (local.get $low))
            (i8x16.relaxed_swizzle (v128.load offset=16 (local.get $table)) (local.get $high)))))
          (br_if $done (i32.eq (local.get $outputs) (i32.const 1)))
          (local.set $sum1 (v128.xor (local.get $sum1) (v128.xor
            (i8x16.relaxed_swizzle (v128.load offset=32 (local.get $table)) (local.get $low))
            (i8x16.relaxed_swizzle (v128.load offset=48 (local.get $table)) (local.get $high)))))
          (br_if $done (i32.eq (local.get $outputs) (i32.const 2)))
          (local.set $sum2 (v128.xor (local.get $sum2) (v128.xor
            (i8x16.relaxed_swizzle (v128.load offset=64 (local.get $table)) (local.get $low))
            (i8x16.relaxed_swizzle (v128.load offset=80 (local.get $table)) (local.get $high)))))
          (br_if $done (i32.eq (local.get $outputs) (i32.const 3)))
          (local.set $sum3 (v128.xor (local.get $sum3) (v128.xor
            (i8x16.relaxed_swizzle (v128.load offset=96 (local.get $table)) (local.get $low))
            (i8x16.relaxed_swizzle (v128.load offset=112 (local.get $table)) (local.get $high))))))
        (local.set $input (i32.add (local.get $input) (i32.const 32832)))
        (local.set $table (i32.add (local.get $table) (i32.const 128)))
        (br_if $nextInput (i32.lt_u (local.get $table) (local.get $tablesEnd))))
      (block $done
        (v128.store offset=2048 (local.get $at) (local.get $sum0))
        (br_if $done (i32.eq (local.get $outputs) (i32.const 1)))
        (v128.store offset=34880 (local.get $at) (local.get $sum1))
        (br_if $done (i32.eq (local.get $outputs) (i32.const 2)))
        (v128.store offset=67712 (local.get $at) (local.get $sum2))
        (br_if $done (i32.eq (local.get $outputs) (i32.const 3)))
        (v128.store offset=100544 (local.get $at) (local.get $sum3)))
      (br_if $nextStep (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $bytes))))))
