;; Computes two outputs from up to twelve inputs, in GF(256). Each input is loaded once, and each output is stored
;; once. kernel.ts has the assembled bytes, and fills the memory:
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
  ;; $tables and $output are the addresses of the first output's table and bytes. Neither count may be zero.
  ;; Each step handles two vectors, A and B, so $bytes is rounded up to a multiple of 32.
  (func (export "run") (param $tables i32) (param $output i32) (param $inputs i32) (param $bytes i32)
    (local $at i32) (local $input i32) (local $table i32) (local $tablesEnd i32)
    (local $mask v128) (local $lowProducts v128) (local $highProducts v128)
    (local $lowA v128) (local $highA v128) (local $firstA v128) (local $secondA v128)
    (local $lowB v128) (local $highB v128) (local $firstB v128) (local $secondB v128)
    (local.set $mask (v128.load (i32.const 2032)))
    (local.set $tablesEnd (i32.mul (local.get $inputs) (i32.const 128)))
    (loop $nextStep
      (local.set $firstA (local.tee $firstB (local.tee $secondA (local.tee $secondB (v128.const i64x2 0 0)))))
      (local.set $input (local.get $at))
      (local.set $table (local.get $tables))
      (loop $nextInput
        (local.set $lowA (v128.load offset=133376 (local.get $input)))
        (local.set $highA (v128.and (i16x8.shr_u (local.get $lowA) (i32.const 4)) (local.get $mask)))
        (local.set $lowA (v128.and (local.get $lowA) (local.get $mask)))
        (local.set $lowB (v128.load offset=133392 (local.get $input)))
        (local.set $highB (v128.and (i16x8.shr_u (local.get $lowB) (i32.const 4)) (local.get $mask)))
        (local.set $lowB (v128.and (local.get $lowB) (local.get $mask)))

        (local.set $lowProducts (v128.load offset=0 (local.get $table)))
        (local.set $highProducts (v128.load offset=16 (local.get $table)))
        (local.set $firstA (v128.xor (local.get $firstA) (v128.xor
          (i8x16.relaxed_swizzle (local.get $lowProducts) (local.get $lowA))
          (i8x16.relaxed_swizzle (local.get $highProducts) (local.get $highA)))))
        (local.set $firstB (v128.xor (local.get $firstB) (v128.xor
          (i8x16.relaxed_swizzle (local.get $lowProducts) (local.get $lowB))
          (i8x16.relaxed_swizzle (local.get $highProducts) (local.get $highB)))))

        (local.set $lowProducts (v128.load offset=32 (local.get $table)))
        (local.set $highProducts (v128.load offset=48 (local.get $table)))
        (local.set $secondA (v128.xor (local.get $secondA) (v128.xor
          (i8x16.relaxed_swizzle (local.get $lowProducts) (local.get $lowA))
          (i8x16.relaxed_swizzle (local.get $highProducts) (local.get $highA)))))
        (local.set $secondB (v128.xor (local.get $secondB) (v128.xor
          (i8x16.relaxed_swizzle (local.get $lowProducts) (local.get $lowB))
          (i8x16.relaxed_swizzle (local.get $highProducts) (local.get $highB)))))

        (local.set $input (i32.add (local.get $input) (i32.const 32832)))
        (local.set $table (i32.add (local.get $table) (i32.const 128)))
        (br_if $nextInput (i32.lt_u (local.get $table) (local.get $tablesEnd))))
      (v128.store offset=0 (local.get $output) (local.get $firstA))
      (v128.store offset=16 (local.get $output) (local.get $firstB))
      (v128.store offset=32832 (local.get $output) (local.get $secondA))
      (v128.store offset=32848 (local.get $output) (local.get $secondB))
      (local.set $output (i32.add (local.get $output) (i32.const 32)))
      (br_if $nextStep (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 32))) (local.get $bytes))))))
